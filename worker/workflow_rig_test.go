package worker_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

type (
	rigHandler = func(context.Context, int) (int, error)
	rigRequest = worker.Request[int, int]
)

const (
	depositRequest  = task.Request[int, int]("deposit")
	withdrawRequest = task.Request[int, int]("withdraw")
)

var (
	rigFlow = task.Define[int, int]("rig", func(t *client.Task) {
		t.MaxAttempts = 2
		t.BackoffBase = time.Millisecond
	})
	// rigChild hangs, snoozes, fails or books, if its input says so.
	rigChild = task.Define[string, int]("rig-child")

	errDeclined = errors.New("declined")
)

// workflowRig runs one workflow at a time under changing code, and records its effects.
type workflowRig struct {
	*testing.T
	master     *tasktest.Master
	id         uint64
	worker     *tasktest.Worker
	config     worker.Config // for the next deployments
	timeout    time.Duration // of the workflow's attempts; 0 means the default
	usesHandle bool          // the next deployments register the handler with task.Handle

	mu      sync.Mutex
	effects []string
	log     strings.Builder
}

func newWorkflowRig(t *testing.T) *workflowRig {
	t.Parallel()
	return &workflowRig{T: t, master: tasktest.Start(t)}
}

// Write receives the workers' logs.
func (r *workflowRig) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.log.Write(p)
}

func (r *workflowRig) countInLog(text string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return strings.Count(r.log.String(), text)
}

// addWorker starts a worker beside the deployed one.
func (r *workflowRig) addWorker(handler rigHandler) *tasktest.Worker {
	cfg := r.config
	register := task.Workflow[int, int]
	if r.usesHandle {
		register = task.Handle[int, int]
	}
	cfg.Logger = slog.New(slog.NewTextHandler(r, nil))
	cfg.Handlers = task.Handlers(register(rigFlow, handler), task.Handle(rigChild, func(ctx context.Context, command string) (int, error) {
		switch command {
		case "hang":
			<-ctx.Done()
		case "book", "book slowly", "book and fail":
			return 0, r.book(ctx, command)
		case "snooze":
			return 0, worker.Snooze(time.Hour)
		case "fail":
			return 0, worker.Permanent(errDeclined)
		}
		return 0, nil
	}))
	return r.master.Work(cfg)
}

// deploy replaces the worker, and submits the workflow if there is none.
func (r *workflowRig) deploy(handler rigHandler) {
	r.Helper()
	r.stopWorker()
	r.worker = r.addWorker(handler)
	if r.id == 0 {
		receipt, err := rigFlow.Submit(r.Context(), r.master.Client(), 0, func(t *client.Task) { t.Timeout = r.timeout })
		r.must(err)
		r.id = receipt.ID
	}
}

func (r *workflowRig) stopWorker() {
	r.Helper()
	if r.worker != nil {
		r.must(r.worker.Stop())
	}
}

func (r *workflowRig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

// record adds an effect, and returns how many there are.
func (r *workflowRig) record(effect ...any) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.effects = append(r.effects, fmt.Sprint(effect...))
	return len(r.effects)
}

func (r *workflowRig) recorded() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.effects)
}

// step runs a step whose effect is its name.
func (r *workflowRig) step(ctx context.Context, name ...any) error {
	_, err := worker.Step(ctx, fmt.Sprint(name...), func(context.Context) (int, error) { return r.record(name...), nil })
	return err
}

// ask returns the answer, "rejected" or "no answer".
func (r *workflowRig) ask(name task.Request[int, int], n int) string {
	got, err := name.Ask(r.Context(), r.master.Client(), client.Signal{Task: r.id}, n)
	switch {
	case errors.Is(err, client.ErrRejected):
		return "rejected"
	case err != nil:
		return "no answer"
	}
	return fmt.Sprint(got)
}

func (r *workflowRig) wantAnswer(name task.Request[int, int], n int, want string) {
	r.Helper()
	if got := r.ask(name, n); got != want {
		record, _ := r.master.Client().Get(r.Context(), r.id)
		r.Fatalf("%s %d: got %s, want %s; the task is %v: %s", name, n, got, want, record.GetState(), record.GetError())
	}
}

// wantEnd waits for the workflow, and checks its state, a part of its error, and its effects.
func (r *workflowRig) wantEnd(state, errorText, effects string) {
	r.Helper()
	record, err := r.master.Client().Wait(r.Context(), r.id)
	r.must(err)
	got := strings.Join(r.recorded(), ", ")
	if record.GetState().String() != state || !strings.Contains(record.GetError(), errorText) || got != effects {
		r.Errorf("got %v, %q and the effects %q; want %s, %q and %q", record.GetState(), record.GetError(), got, state, errorText, effects)
	}
}

func (r *workflowRig) history() worker.History {
	r.Helper()
	history, err := tasktest.LoadHistory(r.Context(), r.master.Client(), r.id)
	r.must(err)
	return history
}

func (r *workflowRig) replay(handler rigHandler, history worker.History) worker.ReplayReport {
	r.Helper()
	report, err := worker.Replay(r.Context(), task.Workflow(rigFlow, handler).Handler, history)
	r.must(err)
	return report
}

// eventually waits until condition holds.
func (r *workflowRig) eventually(what string, condition func() bool) {
	r.Helper()
	for deadline := time.Now().Add(time.Minute); !condition(); {
		if time.Now().After(deadline) {
			r.Fatalf("timed out waiting for %s", what)
		}
		<-time.After(5 * time.Millisecond)
	}
}

// awaitWait waits until the workflow is suspended for the named wait.
func (r *workflowRig) awaitWait(name string) {
	r.Helper()
	r.eventually("the wait "+name, func() bool {
		for _, w := range r.history().Task.GetWaits() {
			if w.GetName() == name {
				return true
			}
		}
		return false
	})
}

// keepHandlers makes the next workers keep a handler that has called fillHistory.
func (r *workflowRig) keepHandlers() { r.config.MaxKept = 100 }

// fillHistory records enough steps for the masters to advise keeping the handler.
func fillHistory(ctx context.Context) error {
	for i := range 25 {
		if _, err := worker.Step(ctx, fmt.Sprint("filler ", i), func(context.Context) (int, error) { return 0, nil }); err != nil {
			return err
		}
	}
	return nap(ctx, "filler")
}

func nap(ctx context.Context, name string) error { return worker.Sleep(ctx, name, 10*time.Millisecond) }
