package worker_test

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

// effectCounter counts the side effects of handlers.
type effectCounter struct {
	mu     sync.Mutex
	counts map[string]int
}

func (j *effectCounter) record(effect string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.counts == nil {
		j.counts = make(map[string]int)
	}
	j.counts[effect]++
}

type (
	order    struct{ Item string }
	approval struct{ By string }
)

var (
	ship  = task.Define[order, string]("ship")
	print = task.Define[string, int]("print")
)

// An order is paid, approved by a user and shipped. Each step runs once, although the handler fails
// once and is replayed after every wait. The waits do not occupy the only slot.
func TestSteps(t *testing.T) {
	m, err := tasktest.Open(tasktest.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	var did effectCounter
	keys := make(chan string, 10)
	handler := func(ctx context.Context, o order) (string, error) {
		did.record("start")
		paid, err := worker.Step(ctx, "pay", func(ctx context.Context) (int, error) {
			did.record("pay")
			keys <- worker.StepKey(ctx)
			return 42, nil
		})
		if err != nil {
			return "", err
		}
		if _, err := worker.Step(ctx, "break", func(context.Context) (bool, error) { did.record("break"); return true, nil }); err != nil {
			return "", err
		}
		if worker.TaskOf(ctx).Attempt == 1 {
			return "", worker.RetryAfter(errors.New("the printer is off"), time.Millisecond)
		}
		if err := worker.Sleep(ctx, "cool off", 50*time.Millisecond); err != nil {
			return "", err
		}
		yes, err := worker.WaitSignal[approval](ctx, "approve", time.Hour)
		if err != nil {
			return "", err
		}
		if _, err := worker.WaitSignal[approval](ctx, "veto", 10*time.Millisecond); !errors.Is(err, worker.ErrNotInTime) {
			return "", err
		}
		pages, err := print.Call(ctx, "label", o.Item)
		if err != nil {
			return "", err
		}
		_, err = print.Call(ctx, "nothing", "")
		if failed := new(worker.CallError); !errors.As(err, &failed) {
			return "", err
		}
		return strings.Repeat(yes.By+" ", pages) + string(rune('0'+paid%10)), nil
	}
	m.Work(worker.Config{Slots: 1, Handlers: task.Handlers(task.Workflow(ship, handler), task.Handle(print, func(_ context.Context, text string) (int, error) {
		did.record("print " + text)
		if text == "" {
			return 0, worker.Permanent(errors.New("an empty page"))
		}
		return 2, nil
	}))})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	r, err := ship.Submit(ctx, m.Client(), order{"tea"})
	if err != nil {
		t.Fatal(err)
	}
	parked := func() bool {
		found, err := m.Client().Get(ctx, r.ID)
		if err != nil {
			t.Fatal(err)
		}
		return found.GetParkedFor().GetName() == "approve"
	}
	for tick := time.NewTicker(5 * time.Millisecond); !parked(); <-tick.C {
	}
	for _, by := range []string{"ada", "bob"} {
		if err := m.Client().Signal(ctx, r.ID, "approve", approval{by}); err != nil && by == "ada" { // the task may have finished since
			t.Fatal(err)
		}
	}
	got, err := ship.Wait(ctx, m.Client(), r.ID)
	if err != nil || got != "ada ada 2" {
		t.Errorf("got %q, %v", got, err)
	}
	did.mu.Lock()
	defer did.mu.Unlock()
	for _, once := range []string{"pay", "break", "print tea", "print "} {
		if did.counts[once] != 1 {
			t.Error(invariant.Violation("S23", "%s was done %d times", once, did.counts[once]))
		}
	}
	if key := <-keys; !strings.HasSuffix(key, "/pay") || did.counts["start"] < 6 {
		t.Errorf("key %q, %d starts", key, did.counts["start"])
	}
}

// An invalid step or wait makes the task DEAD with the reason, instead of hanging.
func TestInvalidStepsFailPermanently(t *testing.T) {
	m, err := tasktest.Open(tasktest.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	once := func(context.Context) (int, error) { return 1, nil }
	m.Work(worker.Config{Slots: 4, Handlers: map[string]worker.Handler{
		"twice": worker.Workflow(func(ctx context.Context, _ *worker.Task) (worker.Result, error) {
			if _, err := worker.Step(ctx, "a", once); err != nil {
				return worker.Result{}, err
			}
			_, err := worker.Step(ctx, "a", once)
			return worker.Result{}, err
		}),
		"no name": worker.Workflow(func(ctx context.Context, _ *worker.Task) (worker.Result, error) {
			return worker.Result{}, worker.Sleep(ctx, "", time.Second)
		}),
		"bad name": worker.Workflow(func(ctx context.Context, _ *worker.Task) (worker.Result, error) {
			return worker.Result{}, worker.Sleep(ctx, "mail\n1", time.Second)
		}),
		"bad call": func(ctx context.Context, _ *worker.Task) (worker.Result, error) {
			return worker.CallTask(ctx, "a", &taskraftv1.TaskSpec{Kind: "M\xfcller"})
		},
		"large": worker.Workflow(func(ctx context.Context, _ *worker.Task) (worker.Result, error) {
			_, err := worker.Step(ctx, "a", func(context.Context) (string, error) { return strings.Repeat("x", 16<<20), nil })
			return worker.Result{}, err
		}),
		"other type": worker.Workflow(func(ctx context.Context, t *worker.Task) (worker.Result, error) {
			if t.Attempt == 1 {
				_, _ = worker.Step(ctx, "a", once)
				return worker.Result{}, worker.RetryAfter(errors.New("again"), time.Millisecond)
			}
			_, err := worker.Step(ctx, "a", func(context.Context) ([]string, error) { return nil, nil })
			return worker.Result{}, err
		}),
	}})
	if _, err := worker.Step(t.Context(), "a", once); err == nil {
		t.Error("a step outside of a handler")
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for kind, want := range map[string]string{
		"twice": "used twice", "no name": "1 to 128 bytes", "bad name": "control characters", "bad call": "UTF-8", "large": "at most 16777216", "other type": "read the saved result of step",
	} {
		r, err := m.Client().Submit(ctx, client.Task{Kind: kind})
		if err != nil {
			t.Fatal(err)
		}
		got, err := m.Client().Wait(ctx, r.ID)
		if err != nil || got.GetState() != taskraftv1.TaskState_DEAD || !strings.Contains(got.GetError(), want) {
			t.Errorf("%s: %v %q, %v; want DEAD with %q", kind, got.GetState(), got.GetError(), err, want)
		}
	}
}

// A step that has completed is recorded, even if the worker is shutting down or the handler has
// cancelled the step's context.
func TestStepsOfStoppedHandlers(t *testing.T) {
	m, err := tasktest.Open(tasktest.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	const n = 20
	var did effectCounter
	var under sync.WaitGroup
	under.Add(n)
	pay := task.Define[int, int]("pay")
	handlers := task.Handlers(task.Workflow(pay, func(ctx context.Context, i int) (int, error) {
		first := worker.TaskOf(ctx).Attempt == 1
		patient, cancel := context.WithCancel(ctx)
		defer cancel()
		return worker.Step(patient, "pay", func(ctx context.Context) (int, error) {
			did.record(strconv.Itoa(i))
			if first {
				under.Done()
				if i%2 == 0 {
					cancel()
				}
				<-ctx.Done() // like a payment that completes regardless of the cancellation
			}
			return i, nil
		})
	}))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	works, stop := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() {
		ended <- worker.Run(works, worker.Config{Masters: m.Addrs(), ID: "w1", Slots: n, Handlers: handlers, DrainTimeout: time.Millisecond})
	}()
	var ids []uint64
	for i := range n {
		r, err := pay.Submit(ctx, m.Client(), i)
		if err != nil {
			t.Fatal(err)
		}
		ids = append(ids, r.ID)
	}
	under.Wait()
	stop()
	if err := <-ended; err != nil {
		t.Fatal(err)
	}
	m.Work(worker.Config{Slots: n, Handlers: handlers})
	for i, id := range ids {
		if got, err := pay.Wait(ctx, m.Client(), id); err != nil || got != i {
			t.Errorf("task %d: %d, %v", id, got, err)
		}
	}
	did.mu.Lock()
	defer did.mu.Unlock()
	for i, times := range did.counts {
		if times != 1 {
			t.Error(invariant.Violation("S23", "%s was paid %d times", i, times))
		}
	}
}
