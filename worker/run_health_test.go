package worker_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/testport"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

// healthFixture is a worker with health checks. Its handlers ignore their contexts. A task of the
// kind "hang" runs until the test ends, and a task of the kind "slow" until finishSlow is closed.
type healthFixture struct {
	t          *testing.T
	client     *client.Client
	addr       string
	probe      worker.Probe
	begun      chan struct{}
	finishSlow chan struct{}
	runErr     chan error
}

// forEachWorkerMode runs test with a pull worker, a push worker and a worker of two clusters.
func forEachWorkerMode(t *testing.T, cfg worker.Config, test func(*testing.T, *healthFixture)) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	for _, mode := range []string{"pull", "push", "two clusters"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			master := tasktest.Start(t)
			cfg := cfg
			cfg.Masters = master.Addrs()
			switch mode {
			case "push":
				listener, err := net.Listen("tcp", "127.0.0.1:0")
				if err != nil {
					t.Fatal(err)
				}
				cfg.Push = &worker.Push{Listener: listener}
			case "two clusters":
				cfg.Clusters = writeTwoClusterMap(t, master.Addrs(), tasktest.Start(t).Addrs())
				cfg.Queues = []worker.Queue{{Name: "default"}, {Name: "b"}}
			}
			test(t, startHealthFixture(t, master.Client(), cfg))
		})
	}
}

func startHealthFixture(t *testing.T, c *client.Client, cfg worker.Config) *healthFixture {
	f := &healthFixture{
		t: t, client: c, addr: testport.Address(t),
		begun: make(chan struct{}, 8), finishSlow: make(chan struct{}), runErr: make(chan error, 1),
	}
	cfg.HealthAddr = f.addr
	cfg.Probe = &f.probe
	cfg.Logger = slog.New(slog.DiscardHandler)
	cfg.Default = func(_ context.Context, task *worker.Task) (worker.Result, error) {
		f.begun <- struct{}{}
		var finish chan struct{}
		if task.Kind == "slow" {
			finish = f.finishSlow
		}
		select {
		case <-finish:
		case <-t.Context().Done():
		}
		return worker.Result{Data: []byte("finished")}, nil
	}
	go func() {
		defer close(f.runErr)
		f.runErr <- worker.Run(t.Context(), cfg)
	}()
	t.Cleanup(func() { <-f.runErr })
	f.awaitResponse("/readyz", http.StatusOK, "ok")
	return f
}

// startTask submits a task, waits until its handler runs, and returns its id.
func (f *healthFixture) startTask(kind string) (id uint64) {
	f.t.Helper()
	receipt, err := f.client.Submit(f.t.Context(), client.Task{Kind: kind})
	if err != nil {
		f.t.Fatal(err)
	}
	<-f.begun
	return receipt.ID
}

// startStuckTask starts a task that hangs, and cancels it.
func (f *healthFixture) startStuckTask() {
	f.t.Helper()
	id := f.startTask("hang")
	if _, _, err := f.client.Cancel(f.t.Context(), id, ""); err != nil {
		f.t.Fatal(err)
	}
}

// awaitResponse requests path until the response has this status and this line of text.
func (f *healthFixture) awaitResponse(path string, status int, text string) {
	f.t.Helper()
	f.await(path+" answers "+text, func() bool {
		resp, err := http.Get("http://" + f.addr + path)
		if err != nil {
			return false
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		return err == nil && resp.StatusCode == status && string(body) == text+"\n"
	})
}

func (f *healthFixture) await(condition string, isMet func() bool) {
	f.t.Helper()
	ticker := time.NewTicker(10 * time.Millisecond)
	defer ticker.Stop()
	deadline := time.After(time.Minute)
	for !isMet() {
		select {
		case <-ticker.C:
		case <-deadline:
			f.t.Fatalf("timed out waiting until %s; the health is %+v", condition, f.probe.Health())
		}
	}
}

func TestLivenessFailsWhenAllSlotsAreStuck(t *testing.T) {
	forEachWorkerMode(t, worker.Config{Slots: 2}, func(_ *testing.T, f *healthFixture) {
		f.startStuckTask()
		oneStuck := worker.Health{Live: true, Ready: true, Slots: 2, Stuck: 1}
		f.await("one slot is stuck", func() bool { return f.probe.Health() == oneStuck })
		f.awaitResponse("/livez", http.StatusOK, "ok")
		f.startStuckTask()
		f.awaitResponse("/livez", http.StatusServiceUnavailable, "all slots are stuck (2 of 2)")
	})
}

// The worker drains its other task, but waits neither for the stuck handler nor for a silent client
// of its probes.
func TestWorkerExitsWhenHandlerIsStuck(t *testing.T) {
	cfg := worker.Config{Slots: 4, ExitWhenStuck: time.Second, DrainTimeout: time.Hour, StopGrace: time.Hour}
	forEachWorkerMode(t, cfg, func(t *testing.T, f *healthFixture) {
		silent, err := net.Dial("tcp", f.addr)
		if err != nil {
			t.Fatal(err)
		}
		defer silent.Close()
		slow := f.startTask("slow")
		f.startStuckTask()
		f.awaitResponse("/readyz", http.StatusServiceUnavailable, "shutting down")
		f.awaitResponse("/livez", http.StatusOK, "ok")
		close(f.finishSlow)
		f.await("Run returns", func() bool { return len(f.runErr) > 0 })
		if err := <-f.runErr; !errors.Is(err, worker.ErrHandlerStuck) || !strings.Contains(err.Error(), `of kind "hang"`) {
			t.Errorf("Run returned %v, want ErrHandlerStuck with the task's kind", err)
		}
		if task, err := f.client.Get(t.Context(), slow); err != nil || string(task.GetResult()) != "finished" {
			t.Errorf("the other task did not succeed: got %v, %v", task, err)
		}
	})
}
