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

const repoRoot = "../.."

// sdkPython is the interpreter that has the Python SDK's libraries. Python warns if the path of a
// virtual environment has "..". Abs fails only without a working directory.
var sdkPython, _ = filepath.Abs(repoRoot + "/.tools/venv/bin/python")

var languages = []string{"go", "python", "typescript"}

func init() {
	flag.Func("languages", "comma-separated: go, python, typescript, or their variants anyio, uvloop and bundled", func(list string) error {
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

// testEnv is a cluster of three masters, with one worker for each language. Each worker serves the
// queue that is named after its language.
type testEnv struct {
	*localcluster.Cluster
	client       *client.Client
	ledgerPath   string
	keyFile      string // the cluster key, or "" without TLS
	goWorkerPath string
	processEnv   []string // additional environment variables for processes that are started later
	netNamespace *os.File // the network namespace of those processes, or nil for the test's own
	processes    map[string]*localcluster.Process
}

func newEnv(t *testing.T) *testEnv { return newEnvWith(t, languages) }

func newEnvWith(t testing.TB, languages []string, masterArgs ...string) *testEnv {
	t.Helper()
	s := prepareEnv(t, languages, masterArgs...)
	s.startMasters(t, "")
	s.startWorkers(t, languages)
	return s
}

// prepareEnv returns a testEnv in which no process has been started yet.
func prepareEnv(t testing.TB, languages []string, masterArgs ...string) *testEnv {
	t.Helper()
	if os.Getenv("E2E_BINARY") == "" && flag.Lookup("test.run").Value.String() == "" {
		t.Skip("needs the binary and all SDKs: make sdk-workflows builds them")
	}
	dir, _, err := localcluster.MakeRunDir(filepath.Join(repoRoot, ".data", "workflows"))
	must(t, err)
	dir, err = filepath.Abs(dir)
	must(t, err)
	s := &testEnv{ledgerPath: filepath.Join(dir, "ledger"), goWorkerPath: filepath.Join(dir, "goworker"), processes: map[string]*localcluster.Process{}}
	must(t, os.WriteFile(s.ledgerPath, nil, 0o600))
	if slices.Contains(languages, "go") {
		if out, err := exec.Command("go", "build", "-o", s.goWorkerPath, "./testdata/goworker").CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	s.Cluster, err = localcluster.NewCluster(cmp.Or(os.Getenv("E2E_BINARY"), filepath.Join(repoRoot, "bin", "taskraft")), dir, 3, masterArgs...)
	must(t, err)
	t.Cleanup(func() {
		for _, w := range s.processes {
			must(t, w.Kill())
		}
		must(t, s.Close())
		if t.Failed() {
			t.Logf("data and logs are kept in %s", dir)
		} else {
			must(t, os.RemoveAll(dir))
		}
	})
	return s
}

// startMasters starts the cluster, with TLS if there is a key file, and connects the client.
func (s *testEnv) startMasters(t testing.TB, keyFile string) {
	t.Helper()
	must(t, s.UseKey(keyFile))
	s.keyFile = keyFile
	must(t, s.Start())
	var err error
	s.client, err = client.New(client.Config{Masters: s.Addrs(), ClusterKeyFile: keyFile})
	must(t, err)
	t.Cleanup(func() { must(t, s.client.Close()) })
	_, err = s.Leader(t.Context())
	must(t, err)
}

func (s *testEnv) startWorkers(t testing.TB, languages []string) {
	t.Helper()
	for _, language := range languages {
		must(t, s.startWorker(language, repoRoot))
	}
}

// startWorker starts or restarts the worker of a queue. A Python worker uses the SDK in sourceTree.
func (s *testEnv) startWorker(queue, sourceTree string) error {
	python := func(module string) []string {
		return []string{sdkPython, "-B", "-m", "taskraft", module, "--slots", "64", "--id", queue}
	}
	hosted := []string{repoRoot + "/.tools/frameworks/bin/python", "-B", "testdata/hosted.py", queue}
	argv := map[string][]string{
		"go": {s.goWorkerPath}, "python": python("flows"), "typescript": {"node", "testdata/flows.mjs"},
		"anyio": hosted, "uvloop": hosted,
		"bundled": {"node", "testdata/bundled.mjs"}, "released": python("released"),
	}[queue]
	if argv == nil {
		return fmt.Errorf("unknown language %q", queue)
	}
	return s.startProcess(queue, sourceTree, argv...)
}

// startProcess starts a worker or another client of the masters. queue is both the process's name
// and the queue that it serves, if any. An earlier process with that name is killed first.
func (s *testEnv) startProcess(queue, sourceTree string, argv ...string) error {
	if w := s.processes[queue]; w != nil {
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
	s.processes[queue], err = localcluster.Start(localcluster.Spec{
		Name: queue, Path: path, Args: argv[1:], Log: filepath.Join(s.Dir(), queue+".log"), Net: s.netNamespace,
		Env: append([]string{
			"QUEUE=" + queue, "WORKER=" + queue, "LEDGER=" + s.ledgerPath, "PYTHONPATH=testdata:" + filepath.Join(sourceTree, "sdk", "python"),
			"TASKRAFT_MASTERS=" + strings.Join(s.Addrs(), ","), "TASKRAFT_HTTP=" + strings.Join(http, ","),
		}, s.processEnv...),
	})
	return err
}

// caseRun is one execution of a case in one language.
type caseRun struct {
	*testing.T
	env   *testEnv
	ctx   context.Context
	queue string
}

func (s *testEnv) newCaseRun(t *testing.T, queue string) *caseRun {
	ctx, cancel := context.WithTimeout(t.Context(), *caseTimeout)
	t.Cleanup(cancel)
	return &caseRun{t, s, ctx, queue}
}

func (r *caseRun) newTask(kind string, input any) client.Task {
	t := client.Task{Queue: r.queue, Kind: kind, MaxAttempts: 1}
	if input != nil {
		var err error
		t.Payload, err = json.Marshal(input)
		must(r.T, err)
	}
	return t
}

func (r *caseRun) submit(t client.Task) uint64 {
	r.Helper()
	receipt, err := r.env.client.Submit(r.ctx, t)
	must(r.T, err)
	return receipt.ID
}

func (r *caseRun) start(kind string, input any) uint64 { return r.submit(r.newTask(kind, input)) }

func (r *caseRun) signal(id uint64, name string, values ...any) {
	r.Helper()
	for _, v := range values {
		must(r.T, r.env.client.Signal(r.ctx, id, name, v))
	}
}

// awaitTask waits until a task satisfies met, and returns it. It fails the test early if the task
// finishes without satisfying met.
func (r *caseRun) awaitTask(id uint64, what string, met func(*taskraftv1.Task) bool) (task *taskraftv1.Task) {
	r.Helper()
	err := localcluster.Poll(r.ctx, 50*time.Millisecond, what, func() bool {
		if latest, err := r.env.client.Get(r.ctx, id); err == nil {
			task = latest
		}
		return task != nil && (met(task) || task.GetFinishTime() != nil)
	})
	if err != nil || !met(task) {
		r.Fatalf("no %s (%v): %.2000v", what, err, task)
	}
	return task
}

// awaitOpenWait waits until the task has an open wait with the given name, and returns that wait.
func (r *caseRun) awaitOpenWait(id uint64, name string) *taskraftv1.StepWait {
	r.Helper()
	named := func(w *taskraftv1.StepWait) bool { return w.GetName() == name }
	waits := r.awaitTask(id, "wait for "+name, func(t *taskraftv1.Task) bool { return slices.ContainsFunc(t.GetWaits(), named) }).GetWaits()
	return waits[slices.IndexFunc(waits, named)]
}

func (r *caseRun) awaitStep(id uint64, name string) {
	r.Helper()
	r.awaitTask(id, "step "+name, func(t *taskraftv1.Task) bool {
		return slices.ContainsFunc(t.GetSteps(), func(s *taskraftv1.Step) bool { return s.GetName() == name })
	})
}

// awaitState waits until the task has the given state. It then checks that each effect kept the
// same step key (S25), and that no step ran again after it was recorded (S4, S23).
func (r *caseRun) awaitState(id uint64, state taskraftv1.TaskState) *taskraftv1.Task {
	r.Helper()
	task := r.awaitTask(id, state.String(), func(t *taskraftv1.Task) bool { return t.GetState() == state })
	keys := map[string]string{}
	for _, e := range r.readEffects(id) {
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

func (r *caseRun) expectResult(id uint64, want string) {
	r.Helper()
	var got any
	must(r.T, json.Unmarshal(r.awaitState(id, taskraftv1.TaskState_SUCCEEDED).GetResult(), &got))
	if text, _ := json.Marshal(got); string(text) != want {
		r.Errorf("got %s, want %s", text, want)
	}
}

func (r *caseRun) expectDead(id uint64, want string) *taskraftv1.Task {
	r.Helper()
	task := r.awaitState(id, taskraftv1.TaskState_DEAD)
	if !strings.Contains(task.GetError(), want) {
		r.Errorf("got the error %q, want %q", task.GetError(), want)
	}
	return task
}

// ledgerEffect is one line of the ledger.
type ledgerEffect struct {
	fence     uint64
	key, name string
}

func (r *caseRun) readEffects(id uint64) (all []ledgerEffect) {
	data, err := os.ReadFile(r.env.ledgerPath)
	must(r.T, err)
	for line := range strings.Lines(string(data)) {
		if f := strings.Split(strings.TrimSuffix(line, "\n"), "\t"); f[0] == fmt.Sprint(id) {
			e := ledgerEffect{key: f[2], name: f[3]}
			_, err := fmt.Sscan(f[1], &e.fence)
			must(r.T, err)
			all = append(all, e)
		}
	}
	return all
}

// writeEffect appends an effect to the ledger, to release a step of the task that is waiting for
// it.
func (r *caseRun) writeEffect(id uint64, name string) {
	f, err := os.OpenFile(r.env.ledgerPath, os.O_WRONLY|os.O_APPEND, 0)
	must(r.T, err)
	_, err = fmt.Fprintf(f, "%d\t0\t\t%s\n", id, name)
	must(r.T, errors.Join(err, f.Close()))
}

// expectEffects checks the names and order of a task's effects. Under kills it ignores consecutive
// duplicates, because a kill can repeat an effect that was not yet recorded.
func (r *caseRun) expectEffects(id uint64, want ...string) {
	r.Helper()
	var got []string
	for _, e := range r.readEffects(id) {
		got = append(got, e.name)
	}
	if r.isUnderKills() {
		got, want = slices.Compact(got), slices.Compact(want)
	}
	if !slices.Equal(got, want) {
		r.Errorf("got the effects %q, want %q", got, want)
	}
}

func (r *caseRun) isUnderKills() bool { return strings.Contains(r.Name(), "/kills/") }
