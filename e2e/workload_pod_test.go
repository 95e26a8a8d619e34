package e2e

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/worker"
)

const workloadSubject = "system:serviceaccount:shop:mailer"

var numberLinePattern = regexp.MustCompile(`(?m)^\d+\n`)

// workloadPod simulates a Kubernetes pod whose workers and clients share a projected service
// account token. Each language has a queue with one task, which writes numbered lines until
// finishAndCheck is called, and a client that follows that task.
type workloadPod struct {
	t          *testing.T
	cluster    *localcluster.Cluster
	rootClient *client.Client
	dir, key   string
	env        []string
	tasks      map[string]uint64
	workers    []*localcluster.Process
	clients    map[string]*localcluster.Process
	watchers   sync.WaitGroup // the goroutines of the Go client
}

func newWorkloadPod(t *testing.T, masterArgs ...string) *workloadPod {
	p := &workloadPod{t: t, dir: t.TempDir(), tasks: map[string]uint64{}, clients: map[string]*localcluster.Process{}}
	p.key, _ = newKey(t)
	p.cluster = newClusterWithKey(t, binary, p.key, masterArgs...)
	p.rootClient = clientWithKey(t, p.cluster.Addrs(), p.key)
	followers, err := p.cluster.Followers(t.Context())
	must(t, err)
	p.env = []string{
		// a follower, which forwards requests to the leader
		"TASKRAFT_MASTERS=" + strings.Join(p.cluster.Addrs(), ","), "TASKRAFT_HTTP=" + followers[0].HTTP,
		"TASKRAFT_TOKEN_FILE=" + p.path("token"), "TASKRAFT_CA_FILE=" + p.path("ca.pem"), "FINISH=" + p.path("finish"),
		"PYTHONPATH=testdata/workload:" + repoRoot + "/sdk/python", "SDK=" + p.path("sdk/dist/index.js"),
	}
	p.runAsAdmin("taskraft key ca > ca.pem; ln -s ..data/token token")
	t.Cleanup(func() {
		p.watchers.Wait()
		logs, _ := filepath.Glob(p.path("*.log"))
		for _, file := range logs {
			if text := mustReadFile(t, file); strings.Contains(text, "eyJ") {
				t.Errorf("%s has a JWT", file)
			} else if t.Failed() {
				t.Logf("%s:\n%s", filepath.Base(file), text[max(0, len(text)-2000):])
			}
		}
	})
	return p
}

func (p *workloadPod) path(name string) string { return filepath.Join(p.dir, name) }

// runAsAdmin runs a script with the cluster key, and returns its standard output.
func (p *workloadPod) runAsAdmin(script string, env ...string) string {
	p.t.Helper()
	cmd := exec.CommandContext(withTimeout(p.t, time.Minute), "bash", "-euo", "pipefail", "-c", `taskraft() { "$0" "$@"; }; `+script, p.cluster.Binary())
	var stderr strings.Builder
	cmd.Dir = p.dir
	cmd.Stderr = &stderr
	cmd.Env = append(append(os.Environ(), env...), p.env[0], "TASKRAFT_CLUSTER_KEY_FILE="+p.key)
	out, err := cmd.Output()
	if err != nil {
		p.t.Fatalf("%s: %v\n%s", script, err, &stderr)
	}
	return string(out)
}

// projectToken replaces the token as the kubelet does, by switching a symbolic link to a new
// directory.
func (p *workloadPod) projectToken(jwt string) {
	dir, err := os.MkdirTemp(p.dir, "..version")
	must(p.t, err)
	must(p.t, os.WriteFile(filepath.Join(dir, "token"), []byte(jwt), 0o600))
	must(p.t, os.Chmod(filepath.Join(dir, "token"), 0o644))
	must(p.t, os.Symlink(dir, p.path("..next")))
	must(p.t, os.Rename(p.path("..next"), p.path("..data")))
}

// buildTypeScript compiles a copy of the TypeScript SDK. It uses a copy because the SDK's own tests
// replace dist.
func (p *workloadPod) buildTypeScript() {
	runInDir(p.t, repoRoot+"/sdk/typescript", os.Environ(), "sh", "-ec",
		`mkdir "$0"; cp -r src *.json build.mjs "$0"; ln -s "$PWD/node_modules" "$0"; PATH=../../.tools/bin:$PATH node "$0/build.mjs"`, p.path("sdk"))
}

func (p *workloadPod) startProcess(name string, argv ...string) *localcluster.Process {
	path, err := exec.LookPath(repoRoot + "/.tools/bin/" + argv[0])
	if err != nil {
		path, err = exec.LookPath(argv[0])
	}
	must(p.t, err)
	started, err := localcluster.Start(localcluster.Spec{Name: name, Path: path, Args: argv[1:], Env: p.env, Log: p.path(name + ".log")})
	must(p.t, err)
	p.t.Cleanup(func() { must(p.t, started.Kill()) })
	return started
}

func (p *workloadPod) startWorkloads(languages ...string) {
	for _, language := range languages {
		task := client.Task{Queue: language, Kind: "hold", MaxAttempts: 1, Timeout: time.Hour, CompleteOutput: true}
		if language == "cli" {
			const script = `env | grep -e eyJ -e TASKRAFT_TOKEN && exit 1; n=0; until [ -e "$0" ]; do echo $n; n=$((n+1)); sleep 0.2; done`
			task.Kind, task.Payload = "command", fmt.Appendf(nil, `{"argv": ["sh", "-c", %q, %q]}`, script, p.path("finish"))
		}
		receipt, err := p.rootClient.Submit(p.t.Context(), task)
		must(p.t, err)
		p.tasks[language] = receipt.ID
		if language == "go" {
			p.startGo(receipt.ID)
			continue
		}
		argv := map[string][2][]string{
			"cli":        {{binary, "worker", "run", "--queue", "cli", "--allow-command", "sh"}, {binary, "task", "logs", "--follow"}},
			"python":     {{sdkPython(p.t), "-B", "-m", "taskraft", "pod"}, {sdkPython(p.t), "-B", "-m", "pod"}},
			"typescript": {{"node", "testdata/workload/pod.mjs"}, {"node", "testdata/workload/pod.mjs"}},
		}[language]
		p.workers = append(p.workers, p.startProcess(language, argv[0]...))
		p.clients[language] = p.startProcess(language+"-client", append(argv[1], fmt.Sprint(receipt.ID))...)
	}
}

func (p *workloadPod) startGo(id uint64) {
	t, ctx := p.t, p.t.Context()
	log, err := os.Create(p.path("go.log"))
	must(t, err)
	check := func(what string, err error) {
		if err != nil && ctx.Err() == nil {
			t.Errorf("the Go %s: %v", what, err)
		}
	}
	cfg := worker.DefaultConfig()
	cfg.Masters = p.cluster.Addrs()
	cfg.TokenFile = p.path("token")
	cfg.CAFile = p.path("ca.pem")
	cfg.Queues, cfg.Logger = []worker.Queue{{Name: "go"}}, slog.New(slog.NewTextHandler(log, nil))
	cfg.Default = func(attempt context.Context, _ *worker.Task) (worker.Result, error) {
		n := 0
		return worker.Result{}, localcluster.Poll(ctx, 200*time.Millisecond, "the end", func() bool {
			fmt.Fprintln(worker.Output(attempt, worker.Stdout), n)
			n++
			_, err := os.Stat(p.path("finish"))
			return err == nil
		})
	}
	c, err := client.New(client.Config{Masters: cfg.Masters, TokenFile: cfg.TokenFile, CAFile: cfg.CAFile})
	must(t, err)
	var running sync.WaitGroup
	running.Go(func() { check("worker", worker.Run(ctx, cfg)) })
	t.Cleanup(func() {
		running.Wait()
		must(t, c.Close())
		must(t, log.Close())
	})
	p.watchers.Go(func() {
		_, err := c.Wait(ctx, id)
		check("wait", err)
	})
	p.watchers.Go(func() {
		for _, err := range c.WaitAll(ctx, func(yield func(uint64) bool) { yield(id) }) {
			check("watch", err)
		}
	})
	p.watchers.Go(func() {
		for _, err := range c.Events(ctx, client.EventQuery{Task: id, Types: []string{"completed"}, Follow: true, Limit: 1}) {
			check("event stream", err)
		}
	})
}

// haveTasksStarted reports whether every task has started.
func (p *workloadPod) haveTasksStarted() bool {
	for _, id := range p.tasks {
		if task, err := p.rootClient.Get(p.t.Context(), id); err != nil || task.GetAttempts() == 0 {
			return false
		}
	}
	return true
}

// finishAndCheck lets the tasks finish. Each must succeed in its first attempt, and its client must
// have received every line exactly once.
func (p *workloadPod) finishAndCheck() {
	t, ctx := p.t, withTimeout(p.t, time.Minute)
	must(t, os.WriteFile(p.path("finish"), nil, 0o600))
	for language, id := range p.tasks {
		task, err := p.rootClient.Wait(ctx, id)
		if err != nil || task.GetState() != taskraftv1.TaskState_SUCCEEDED || task.GetAttempts() != 1 {
			t.Fatalf("%s: %v: %v", language, task, err)
		}
		var output, want strings.Builder
		must(t, p.rootClient.CopyOutput(ctx, task, &output, &output))
		for n := range max(1, strings.Count(output.String(), "\n")) {
			fmt.Fprintln(&want, n)
		}
		if output.String() != want.String() {
			t.Errorf("%s: the stored output is %q", language, &output)
		}
		if c := p.clients[language]; c != nil {
			if err := c.Wait(ctx); err != nil || strings.Join(numberLinePattern.FindAllString(c.LogTail(1<<20), -1), "") != want.String() {
				t.Errorf("%s has not followed the task to its end: %v", c.Name(), err)
			}
		}
	}
	p.watchers.Wait()
	for _, w := range p.workers {
		if !w.Running() {
			t.Errorf("the %s worker has exited: %s", w.Name(), w.Exit())
		}
	}
}
