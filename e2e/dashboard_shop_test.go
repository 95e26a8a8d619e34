package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/worker"
)

// store is a cluster that runs an online shop, whose tasks are handled in Python, in Go and by
// shell commands. TestDashboardAfterABadDeployment expects this type's name in a stack trace.
type store struct {
	t      *testing.T
	c      *localcluster.Cluster
	url    string
	python *localcluster.Process
	broken atomic.Bool // set while the Go worker behaves as the faulty release 42
	orders int
}

func newStore(t *testing.T) *store {
	c := newCluster(t)
	leader, err := c.Leader(withTimeout(t, time.Minute))
	must(t, err)
	s := &store{t: t, c: c, url: "http://" + leader.HTTP}
	s.deploy("41")
	startWorker(t, c, "cron-1", c.Addrs(), "--queue", "reports", "--slots", "4")
	cfg := worker.DefaultConfig()
	cfg.Masters = c.Addrs()
	cfg.ID = "media-1"
	cfg.Slots = 40
	cfg.Queues = []worker.Queue{{Name: "thumbnails"}, {Name: "imports"}, {Name: "orders"}}
	cfg.Handlers = map[string]worker.Handler{"resize": s.resize, "import": s.importRow, "fulfil": worker.Workflow(handleFulfil), "pack": worker.Workflow(handlePack)}
	done := make(chan error, 1)
	go func() { done <- worker.Run(t.Context(), cfg) }()
	t.Cleanup(func() { must(t, <-done) })
	return s
}

// deploy starts the Python worker with the given release, stopping the previous one, and switches
// the Go worker's handlers to that release. Release 42 is faulty.
func (s *store) deploy(release string) {
	if s.python != nil {
		must(s.t, s.python.Stop(time.Minute))
	}
	env, err := exec.LookPath("env")
	must(s.t, err)
	path := filepath.Join(repoRoot, "sdk", "python") + ":" + filepath.Join(repoRoot, "e2e", "testdata", "shop")
	python, err := localcluster.Start(localcluster.Spec{Name: "shop", Path: env, Log: filepath.Join(s.c.Dir(), "shop-"+release+".log"), Args: []string{
		"RELEASE=" + release, "PYTHONPATH=" + path, "PYTHONDONTWRITEBYTECODE=1", "TASKRAFT_HTTP=" + strings.TrimPrefix(s.url, "http://"),
		sdkPython(s.t), "-m", "taskraft", "shop", "--id", "shop-v" + release, "--slots", "8",
	}})
	must(s.t, err)
	s.t.Cleanup(func() { must(s.t, python.Kill()) })
	s.python = python
	s.broken.Store(release == "42")
}

func (s *store) post(path, body string, args ...any) *jsonResponse {
	s.t.Helper()
	a, err := doHTTP(withTimeout(s.t, time.Minute), "POST", s.url+path, fmt.Sprintf(body, args...))
	must(s.t, err)
	if a.status >= 300 {
		s.t.Fatalf("POST %s: %d %v", path, a.status, a.body)
	}
	return a
}

// submitOrdersUntil submits the tasks of six orders every second, until the JavaScript expression
// condition is true on the open page.
func (s *store) submitOrdersUntil(b *browser, condition string) {
	s.t.Helper()
	for start := time.Now(); !evalJS[bool](b, condition); sleepFor(s.t, time.Second) {
		if time.Since(start) > 3*time.Minute || !s.python.Running() {
			s.t.Fatalf("never %s on %s\n%s", condition, evalJS[string](b, "document.body.innerText"), s.python.LogTail(2000))
		}
		var tasks []string
		for range 6 {
			s.orders++
			tasks = append(tasks,
				fmt.Sprintf(`{"queue": "thumbnails", "kind": "resize", "payload": {"photo": "products/%d.jpg", "width": 320}}`, s.orders),
				fmt.Sprintf(`{"queue": "billing", "kind": "charge", "max_attempts": 2, "payload": {"customer": "cus_%d", "amount": %d, "currency": %q}}`,
					7000+s.orders, 10+s.orders%90, []string{"EUR", "USD", "GBP"}[s.orders%3]))
		}
		s.post("/v1/tasks:batch", `{"tasks": [%s]}`, strings.Join(tasks, ","))
	}
}

// simulateWork simulates a handler's work by waiting for d, or until ctx is done.
func simulateWork(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

func (s *store) resize(ctx context.Context, _ *worker.Task) (worker.Result, error) {
	simulateWork(ctx, 20*time.Millisecond)
	if s.broken.Load() {
		simulateWork(ctx, 4*time.Second)
	}
	return worker.Result{}, nil
}

func (s *store) importRow(_ context.Context, t *worker.Task) (worker.Result, error) {
	var row struct{ Columns []string }
	if err := json.Unmarshal(t.Payload, &row); err != nil || !s.broken.Load() {
		return worker.Result{}, err
	}
	return worker.Result{Data: []byte(row.Columns[2])}, nil
}

func runSimulatedStep(ctx context.Context, name string, d time.Duration) error {
	_, err := worker.Step(ctx, name, func(ctx context.Context) (string, error) {
		simulateWork(ctx, d)
		return "ok", nil
	})
	return err
}

func handlePack(ctx context.Context, _ *worker.Task) (worker.Result, error) {
	if err := runSimulatedStep(ctx, "pick", 200*time.Millisecond); err != nil {
		return worker.Result{}, err
	}
	return worker.Result{}, runSimulatedStep(ctx, "print label", 100*time.Millisecond)
}

func handleFulfil(ctx context.Context, _ *worker.Task) (worker.Result, error) {
	if err := runSimulatedStep(ctx, "reserve stock", 300*time.Millisecond); err != nil {
		return worker.Result{}, err
	}
	parcel := &taskraftv1.TaskSpec{Queue: "orders", Kind: "pack"}
	if _, err := worker.All(worker.StartTask(ctx, "parcel A", parcel), worker.StartTask(ctx, "parcel B", parcel)).Get(ctx); err != nil {
		return worker.Result{}, err
	}
	approval, err := worker.WaitSignal[struct{ By string }](ctx, "approve", 72*time.Hour)
	return worker.Result{Data: []byte("shipped, approved by " + approval.By)}, err
}
