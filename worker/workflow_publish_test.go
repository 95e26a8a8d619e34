package worker_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

const (
	stage   = task.Value[string]("stage")
	addItem = task.Request[string, []string]("add")
)

var basket = task.Define[[]string, int]("basket")

// fillBasket adds each requested item to a basket, and answers with all items so far. Some item
// names are commands.
func fillBasket(ctx context.Context, items []string) (int, error) {
	for {
		request, err := addItem.Next(ctx, 0).Get(ctx)
		if err != nil {
			return 0, err
		}
		switch request.Value {
		case "poison":
			err = request.Reject(ctx, "not for sale")
		case "leave":
			return len(items), nil
		case "forget":
			return 0, basket.Restart(ctx, items)
		default:
			items = append(items, request.Value)
			err = errors.Join(stage.Publish(ctx, strconv.Itoa(len(items))), request.Answer(ctx, items))
		}
		switch {
		case err != nil:
			return 0, err
		case request.Value == "pay":
			return len(items), nil
		case request.Value == "restart":
			return 0, basket.Restart(ctx, items)
		}
	}
}

// basketSignal returns a signal for the basket with this unique key, which starts the basket if
// necessary.
func basketSignal(t *testing.T, key, requestID string) client.Signal {
	start, err := basket.Task(nil)
	if err != nil {
		t.Fatal(err)
	}
	return client.Signal{UniqueKey: key, RequestID: requestID, Start: &start}
}

func TestAsk(t *testing.T) {
	for name, maxKept := range map[string]int{"replayed": -1, "kept": 10} {
		t.Run(name, func(t *testing.T) {
			m, ctx := tasktest.Start(t), t.Context()
			c := m.Client()
			w := m.Work(worker.Config{MaxKept: maxKept, Handlers: task.Handlers(task.Workflow(basket, fillBasket))})
			ask := func(requestID, item string, want int, wantErr error) {
				t.Helper()
				got, err := addItem.Ask(ctx, c, basketSignal(t, "ada", requestID), item)
				if len(got) != want || !errors.Is(err, wantErr) {
					t.Fatal(invariant.Violation("S55", "request %q, %q: got %d items, %v; want %d, %v", requestID, item, len(got), err, want, wantErr))
				}
			}
			for n := 1; n <= 30; n++ {
				ask(fmt.Sprint("r", n), "tea", n, nil)
			}
			ask("r3", "tea", 3, nil)
			ask("", "poison", 0, client.ErrRejected)
			ask("r31", "restart", 31, nil)
			ask("r4", "tea", 4, nil)
			ask("", "forget", 0, client.ErrNoAnswer)

			_, err := c.Ask(ctx, client.Signal{UniqueKey: "ada", Name: "add", Value: 17})
			if e, ok := errors.AsType[*client.Error](err); !ok || !strings.Contains(e.Metadata["error"], "cannot be decoded") {
				t.Errorf("a number instead of a text: %v", err)
			}

			first, err := c.Find(ctx, "ada")
			if err != nil {
				t.Fatal(err)
			}
			ask("last", "pay", 32, nil)
			if _, err := c.Wait(ctx, first.GetId()); err != nil {
				t.Fatal(err)
			}
			if err := w.Stop(); err != nil {
				t.Fatal(err)
			}
			ask("last", "pay", 32, nil)
			ask("r5", "tea", 5, nil)
			got, err := c.Value(ctx, client.ValueQuery{UniqueKey: "ada", Name: "stage"})
			if string(got.Data) != `"32"` || got.Version != 32 || got.Task != first.GetId() {
				t.Errorf("after the replays: version %d of task %d is %s, %v; want each value once", got.Version, got.Task, got.Data, err)
			}

			m.Work(worker.Config{Handlers: task.Handlers(task.Workflow(basket, fillBasket))})
			ask("", "milk", 1, nil)
			ask("r6", "tea", 6, nil)
			ask("", "leave", 0, client.ErrNoAnswer)
		})
	}
}

func TestRepeatedRequestOfAnArchivedTask(t *testing.T) {
	m, ctx := tasktest.Start(t), t.Context()
	c := m.Client()
	if _, err := c.UpdateQueue(ctx, "default", client.QueueSettings{RetainCount: new(uint64(0)), Archive: client.ArchiveAll}); err != nil {
		t.Fatal(err)
	}
	m.Work(worker.Config{Handlers: task.Handlers(task.Workflow(basket, fillBasket))})
	pay := basketSignal(t, "ada", "payment")
	pay.Name, pay.Value = "add", "pay"
	first, err := c.Ask(ctx, pay)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Wait(ctx, first.Task); err != nil {
		t.Fatal(err)
	}
	if err := m.Restart(); err != nil {
		t.Fatal(err)
	}
	for _, when := range []string{"without a basket", "beside a new basket"} {
		again, err := c.Ask(ctx, pay)
		if again.Task != first.Task || string(again.Data) != string(first.Data) {
			t.Error(invariant.Violation("S55", "%s: task %d answers %s, %v; want %s of task %d", when, again.Task, again.Data, err, first.Data, first.Task))
		}
		if _, err := addItem.Ask(ctx, c, basketSignal(t, "ada", ""), "tea"); err != nil {
			t.Fatal(err)
		}
	}
}

func TestLargeAnswerOfARemovedTask(t *testing.T) {
	m, ctx := tasktest.Start(t), t.Context()
	c := m.Client()
	if _, err := c.UpdateQueue(ctx, "default", client.QueueSettings{RetainCount: new(uint64(0)), Archive: client.ArchiveNone}); err != nil {
		t.Fatal(err)
	}
	m.Work(worker.Config{Handlers: task.Handlers(task.Workflow(basket, fillBasket))})
	start, err := basket.Task([]string{strings.Repeat("x", 300_000)})
	if err != nil {
		t.Fatal(err)
	}
	pay := client.Signal{UniqueKey: "ada", Name: "add", Value: "pay", RequestID: "payment", Start: &start}
	for _, when := range []string{"as the task finishes", "after its removal"} {
		answer, err := c.Ask(ctx, pay)
		if err != nil || len(answer.Data) < 300_000 {
			t.Fatalf("%s: got %d bytes, %v", when, len(answer.Data), err)
		}
		if _, err := c.Wait(ctx, answer.Task); err != nil {
			t.Fatal(err)
		}
	}
}

func TestUnreceivedRequestGetsNoAnswer(t *testing.T) {
	m := tasktest.Start(t)
	m.Work(worker.Config{Handlers: task.Handlers(task.Workflow(basket, fillBasket))})
	misspelled := basketSignal(t, "ada", "r1")
	misspelled.Name = "ad"
	id, err := m.Client().SendSignal(t.Context(), misspelled)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := addItem.Ask(t.Context(), m.Client(), basketSignal(t, "ada", ""), "pay"); err != nil {
		t.Fatal(err)
	}
	// Only its task knows the request ID of a plain signal. By key, this could start another basket.
	_, err = m.Client().Ask(t.Context(), client.Signal{Task: id, Name: misspelled.Name, RequestID: misspelled.RequestID})
	if !errors.Is(err, client.ErrNoAnswer) || !strings.Contains(err.Error(), "without receiving the request") {
		t.Errorf("got %v, want to learn that the request had no effect", err)
	}
}

func TestConcurrentAsksGetTheirOwnAnswers(t *testing.T) {
	m := tasktest.Start(t)
	m.Work(worker.Config{MaxKept: 10, Handlers: task.Handlers(task.Workflow(basket, fillBasket))})
	var g errgroup.Group
	for n := range 50 {
		to := basketSignal(t, "ada", "")
		g.Go(func() error {
			item := fmt.Sprint("item ", n)
			got, err := addItem.Ask(t.Context(), m.Client(), to, item)
			if err == nil && got[len(got)-1] != item {
				err = invariant.Violation("S55", "asked for %s, got %q", item, got)
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		t.Error(err)
	}
}

// publishAll runs handler until its task finishes. It returns the published values, followed by the
// task's final state.
func publishAll(t *testing.T, handler func(ctx context.Context, attempt int) error) string {
	t.Helper()
	m := tasktest.Start(t)
	flow := task.Define[int, int]("flow")
	m.Work(worker.Config{Handlers: task.Handlers(task.Workflow(flow, func(ctx context.Context, _ int) (int, error) {
		return 0, handler(ctx, worker.TaskOf(ctx).Attempt)
	}))})
	_, err := m.Client().UpdateQueue(t.Context(), "default", client.QueueSettings{KeepSteps: new(true)})
	if err != nil {
		t.Fatal(err)
	}
	receipt, err := flow.Submit(t.Context(), m.Client(), 0)
	if err != nil {
		t.Fatal(err)
	}
	record, err := m.Client().Wait(t.Context(), receipt.ID)
	if err != nil {
		t.Fatal(err)
	}
	var values []string
	for _, s := range record.GetSteps() {
		if s.GetKind() == taskraftv1.StepKind_STEP_VALUE {
			values = append(values, strings.Trim(string(s.GetResult()), `"`))
		}
	}
	return strings.Join(values, " ") + " " + record.GetState().String()
}

func TestPublishInReplays(t *testing.T) {
	soon := worker.RetryAfter(errors.New("again"), time.Millisecond)
	nap := func(ctx context.Context, name string) error { return worker.Sleep(ctx, name, time.Millisecond) }
	step := func(ctx context.Context, name string, do func(context.Context) error) error {
		_, err := worker.Step(ctx, name, func(ctx context.Context) (int, error) { return 0, do(ctx) })
		return err
	}
	for name, c := range map[string]struct {
		handler func(ctx context.Context, attempt int) error
		want    string
	}{
		"waits repeat nothing": {func(ctx context.Context, attempt int) error {
			return errors.Join(stage.Publish(ctx, "a"), stage.Publish(ctx, fmt.Sprint("b", attempt)), nap(ctx, "1"), stage.Publish(ctx, "c"), nap(ctx, "2"))
		}, "a b1 c SUCCEEDED"},
		"a retry takes another way": {func(ctx context.Context, attempt int) error {
			if attempt == 1 {
				return errors.Join(stage.Publish(ctx, "a"), stage.Publish(ctx, "failed"), stage.Publish(ctx, "cleaned"), soon)
			}
			return errors.Join(stage.Publish(ctx, "a"), stage.Publish(ctx, "done"))
		}, "a failed cleaned a done SUCCEEDED"},
		"a retry begins after the last step": {func(ctx context.Context, attempt int) error {
			err := errors.Join(stage.Publish(ctx, "a"), step(ctx, "x", func(context.Context) error { return nil }), stage.Publish(ctx, "b"))
			if attempt == 1 {
				return soon
			}
			return err
		}, "a b b SUCCEEDED"},
		"new code publishes less": {func(ctx context.Context, attempt int) error {
			if attempt == 1 {
				return errors.Join(stage.Publish(ctx, "a"), stage.Publish(ctx, "b"), nap(ctx, "1"))
			}
			return errors.Join(nap(ctx, "1"), stage.Publish(ctx, "done"))
		}, "a b done SUCCEEDED"},
		"inside a step": {func(ctx context.Context, _ int) error {
			err := step(ctx, "x", func(ctx context.Context) error {
				return errors.Join(stage.Publish(ctx, "1%"), stage.Publish(ctx, "99%"))
			})
			return errors.Join(err, stage.Publish(ctx, "a"), nap(ctx, "1"), stage.Publish(ctx, "b"))
		}, "1% 99% a b SUCCEEDED"},
		"publishing is no progress": {func(ctx context.Context, _ int) error {
			return errors.Join(stage.Publish(ctx, "a"), soon)
		}, "a a a DEAD"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := publishAll(t, c.handler); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestWatchLargeValues(t *testing.T) {
	m, ctx := tasktest.Start(t), t.Context()
	c := m.Client()
	flow := task.Define[int, int]("flow")
	receipt, err := flow.Submit(ctx, c, 0)
	if err != nil {
		t.Fatal(err)
	}
	of := task.Target{ID: receipt.ID}
	if _, err := stage.Get(ctx, c, of); !errors.Is(err, client.ErrNoValue) {
		t.Errorf("before the start: %v", err)
	}
	sizes := []int{1, 300_000, 2, 1 << 20}
	m.Work(worker.Config{Handlers: task.Handlers(task.Workflow(flow, func(ctx context.Context, _ int) (int, error) {
		for _, size := range sizes {
			if err := stage.Publish(ctx, strings.Repeat("x", size)); err != nil {
				return 0, err
			}
			if _, err := worker.WaitSignal[any](ctx, "seen", 0); err != nil {
				return 0, err
			}
		}
		return 0, nil
	}))})
	var got []int
	for value, err := range stage.Watch(ctx, c, of) {
		if err := errors.Join(err, c.Signal(ctx, receipt.ID, "seen", nil)); err != nil {
			t.Fatal(err)
		}
		got = append(got, len(value))
	}
	last, err := stage.Await(ctx, c, of)
	if fmt.Sprint(got) != fmt.Sprint(sizes) || len(last) != 1<<20 {
		t.Errorf("watched the sizes %v, want %v; then %d, %v", got, sizes, len(last), err)
	}
}
