package workflows

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const repository = "../.."

var languages = []string{"go", "python", "typescript"}

func init() {
	flag.Func("languages", "comma-separated: go, python, typescript, or their variants anyio, uvloop, python314 and bundled", func(list string) error {
		languages = strings.Split(list, ",")
		return nil
	})
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// site is three masters, and a worker for each language on a queue of that name.
type site struct {
	*localcluster.Cluster
	client   *client.Client
	ledger   string
	goWorker string
	env      []string // for the processes that start from now on
	net      *os.File // their network namespace; nil: ours
	workers  map[string]*localcluster.Process
}

func newSite(t *testing.T) *site { return newSiteWith(t, languages) }

func newSiteWith(t testing.TB, languages []string, masterArgs ...string) *site {
	t.Helper()
	s := prepareSite(t, languages, masterArgs...)
	s.startMasters(t, "")
	s.startWorkers(t, languages)
	return s
}

// prepareSite returns a site in which nothing runs yet.
func prepareSite(t testing.TB, languages []string, masterArgs ...string) *site {
	t.Helper()
	if os.Getenv("E2E_BINARY") == "" && flag.Lookup("test.run").Value.String() == "" {
		t.Skip("needs the binary and all SDKs: make sdk-workflows builds them")
	}
	dir, _, err := localcluster.MakeRunDir(filepath.Join(repository, ".data", "workflows"))
	must(t, err)
	dir, err = filepath.Abs(dir)
	must(t, err)
	s := &site{ledger: filepath.Join(dir, "ledger"), goWorker: filepath.Join(dir, "goworker"), workers: map[string]*localcluster.Process{}}
	must(t, os.WriteFile(s.ledger, nil, 0o600))
	if slices.Contains(languages, "go") {
		if out, err := exec.Command("go", "build", "-o", s.goWorker, "./testdata/goworker").CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	s.Cluster, err = localcluster.NewCluster(cmp.Or(os.Getenv("E2E_BINARY"), filepath.Join(repository, "bin", "taskraft")), dir, 3, masterArgs...)
	must(t, err)
	t.Cleanup(func() {
		for _, w := range s.workers {
			must(t, w.Kill())
		}
		if must(t, s.Close()); t.Failed() {
			t.Logf("data and logs are kept in %s", dir)
		} else {
			must(t, os.RemoveAll(dir))
		}
	})
	return s
}

// startMasters starts the cluster, with TLS if there is a key file, and connects the client.
func (s *site) startMasters(t testing.TB, keyFile string) {
	t.Helper()
	must(t, s.UseKey(keyFile))
	must(t, s.Start())
	var err error
	s.client, err = client.New(client.Config{Masters: s.Addrs(), ClusterKeyFile: keyFile})
	must(t, err)
	t.Cleanup(func() { must(t, s.client.Close()) })
	_, err = s.Leader(t.Context())
	must(t, err)
}

func (s *site) startWorkers(t testing.TB, languages []string) {
	t.Helper()
	for _, language := range languages {
		must(t, s.startWorker(language, repository))
	}
}

// startWorker starts the worker of a queue with the SDKs of a source tree.
func (s *site) startWorker(queue, tree string) error {
	python := func(program, module string) []string {
		return []string{program, "-B", "-m", "taskraft", module, "--slots", "64", "--id", queue}
	}
	hosted := []string{repository + "/.tools/frameworks/bin/python", "-B", "testdata/hosted.py", queue}
	argv := map[string][]string{
		"go": {s.goWorker}, "python": python("python3", "flows"), "typescript": {"node", "testdata/flows.mjs"},
		"anyio": hosted, "uvloop": hosted, "python314": python(repository+"/.tools/python314/bin/python", "flows"),
		"bundled": {"node", "testdata/bundled.mjs"}, "released": python("python3", "released"),
	}[queue]
	if argv == nil {
		return fmt.Errorf("unknown language %q", queue)
	}
	return s.startProcess(queue, tree, argv...)
}

// startProcess starts a client of the masters, named after its queue if it has one, and kills its predecessor.
func (s *site) startProcess(queue, tree string, argv ...string) error {
	if w := s.workers[queue]; w != nil {
		if err := w.Kill(); err != nil {
			return err
		}
	}
	path, err := exec.LookPath(argv[0])
	if err != nil {
		return err
	}
	var http []string
	for _, m := range s.Masters() {
		http = append(http, m.HTTP)
	}
	s.workers[queue], err = localcluster.Start(localcluster.Spec{
		Name: queue, Path: path, Args: argv[1:], Log: filepath.Join(s.Dir(), queue+".log"), Net: s.net,
		Env: append([]string{
			"QUEUE=" + queue, "WORKER=" + queue, "LEDGER=" + s.ledger, "PYTHONPATH=testdata:" + filepath.Join(tree, "sdk", "python"),
			"TASKRAFT_MASTERS=" + strings.Join(s.Addrs(), ","), "TASKRAFT_HTTP=" + strings.Join(http, ","),
		}, s.env...),
	})
	return err
}

// run is one case in one language.
type run struct {
	*testing.T
	site  *site
	ctx   context.Context
	queue string
}

func (s *site) run(t *testing.T, queue string) *run {
	ctx, cancel := context.WithTimeout(t.Context(), *patience)
	t.Cleanup(cancel)
	return &run{t, s, ctx, queue}
}

func (r *run) task(kind string, input any) client.Task {
	t := client.Task{Queue: r.queue, Kind: kind, MaxAttempts: 1}
	if input != nil {
		var err error
		t.Payload, err = json.Marshal(input)
		must(r.T, err)
	}
	return t
}

func (r *run) submit(t client.Task) uint64 {
	r.Helper()
	receipt, err := r.site.client.Submit(r.ctx, t)
	must(r.T, err)
	return receipt.ID
}

func (r *run) start(kind string, input any) uint64 { return r.submit(r.task(kind, input)) }

func (r *run) signal(id uint64, name string, values ...any) {
	r.Helper()
	for _, v := range values {
		must(r.T, r.site.client.Signal(r.ctx, id, name, v))
	}
}

// until returns the task once it meets a condition.
func (r *run) until(id uint64, what string, met func(*taskraftv1.Task) bool) (task *taskraftv1.Task) {
	r.Helper()
	err := localcluster.Poll(r.ctx, 50*time.Millisecond, what, func() bool {
		if now, err := r.site.client.Get(r.ctx, id); err == nil {
			task = now
		}
		return task != nil && (met(task) || task.GetState() == taskraftv1.TaskState_DEAD)
	})
	if err != nil || !met(task) {
		r.Fatalf("no %s (%v): %.2000v", what, err, task)
	}
	return task
}

// waitsFor returns a wait of the task once it is open.
func (r *run) waitsFor(id uint64, name string) *taskraftv1.StepWait {
	r.Helper()
	named := func(w *taskraftv1.StepWait) bool { return w.GetName() == name }
	waits := r.until(id, "wait for "+name, func(t *taskraftv1.Task) bool { return slices.ContainsFunc(t.GetWaits(), named) }).GetWaits()
	return waits[slices.IndexFunc(waits, named)]
}

func (r *run) hasStep(id uint64, name string) {
	r.Helper()
	r.until(id, "step "+name, func(t *taskraftv1.Task) bool {
		return slices.ContainsFunc(t.GetSteps(), func(s *taskraftv1.Step) bool { return s.GetName() == name })
	})
}

// ends waits for the task, and checks that no step was run again after it was recorded (S4).
func (r *run) ends(id uint64, state taskraftv1.TaskState) *taskraftv1.Task {
	r.Helper()
	task := r.until(id, state.String(), func(t *taskraftv1.Task) bool { return t.GetState() == state })
	keys := map[string]string{}
	for _, e := range r.effects(id) {
		if first, ok := keys[e.name]; ok && first != e.key {
			r.Error(invariant.Violation("S25", "%s had the keys %s and %s", e.name, first, e.key))
		}
		keys[e.name] = e.key
		for _, s := range task.GetSteps() {
			if s.GetKind() == taskraftv1.StepKind_STEP_RUN && s.GetName() == e.name && e.fence > s.GetFence() {
				r.Error(invariant.Violation("S23", "%s was recorded with fence %d, and ran again with fence %d", e.name, s.GetFence(), e.fence))
			}
		}
	}
	return task
}

func (r *run) succeeds(id uint64, want string) {
	r.Helper()
	var got any
	must(r.T, json.Unmarshal(r.ends(id, taskraftv1.TaskState_SUCCEEDED).GetResult(), &got))
	if text, _ := json.Marshal(got); string(text) != want {
		r.Errorf("got %s, want %s", text, want)
	}
}

func (r *run) dies(id uint64, want string) *taskraftv1.Task {
	r.Helper()
	task := r.ends(id, taskraftv1.TaskState_DEAD)
	if !strings.Contains(task.GetError(), want) {
		r.Errorf("got the error %q, want %q", task.GetError(), want)
	}
	return task
}

// effect is a line of the ledger.
type effect struct {
	fence     uint64
	key, name string
}

func (r *run) effects(id uint64) (all []effect) {
	data, err := os.ReadFile(r.site.ledger)
	must(r.T, err)
	for line := range strings.Lines(string(data)) {
		if f := strings.Split(strings.TrimSuffix(line, "\n"), "\t"); f[0] == fmt.Sprint(id) {
			e := effect{key: f[2], name: f[3]}
			_, err := fmt.Sscan(f[1], &e.fence)
			must(r.T, err)
			all = append(all, e)
		}
	}
	return all
}

// allow writes an effect that a step of the task is waiting for.
func (r *run) allow(id uint64, name string) {
	f, err := os.OpenFile(r.site.ledger, os.O_WRONLY|os.O_APPEND, 0)
	must(r.T, err)
	_, err = fmt.Fprintf(f, "%d\t0\t\t%s\n", id, name)
	must(r.T, errors.Join(err, f.Close()))
}

// did checks the order of a task's effects. A kill may repeat an effect that was not yet recorded.
func (r *run) did(id uint64, want ...string) {
	r.Helper()
	var got []string
	for _, e := range r.effects(id) {
		got = append(got, e.name)
	}
	if r.disturbed() {
		got, want = slices.Compact(got), slices.Compact(want)
	}
	if !slices.Equal(got, want) {
		r.Errorf("got the effects %q, want %q", got, want)
	}
}

func (r *run) disturbed() bool { return strings.Contains(r.Name(), "/kills/") }
