package tasktest_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

var (
	purchase = task.Define[int, int]("purchase")
	invoice  = task.Define[int, string]("invoice")
)

func runPurchase(ctx context.Context, size int) (int, error) {
	price, err := worker.Step(ctx, "charge", func(context.Context) (int, error) { return 42, nil })
	if err != nil {
		return 0, err
	}
	text, err := invoice.Call(ctx, "invoice", size)
	if err != nil {
		return 0, err
	}
	_, err = worker.WaitSignal[any](ctx, "approve", 0)
	return price + len(text), err
}

// suspendedPurchase runs a purchase until it waits for its approval, and returns its id. size is
// the length of its invoice.
func suspendedPurchase(t *testing.T, size int) (*client.Client, uint64) {
	m := tasktest.Start(t)
	m.Work(worker.Config{Handlers: task.Handlers(task.Workflow(purchase, runPurchase), task.Handle(invoice, func(_ context.Context, n int) (string, error) {
		return strings.Repeat("x", n), nil
	}))})
	receipt, err := purchase.Submit(t.Context(), m.Client(), size)
	if err := errors.Join(err, m.Advance(t.Context(), 0)); err != nil {
		t.Fatal(err)
	}
	return m.Client(), receipt.ID
}

// exportHistory writes a task's record to a file that starts with a byte order mark, and reads it
// back with ReadHistory.
func exportHistory(t *testing.T, c *client.Client, id uint64) worker.History {
	record, err := c.Get(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "task.json")
	if err := os.WriteFile(path, []byte("\ufeff"+protojson.Format(&taskraftv1.GetTaskResponse{Task: record})), 0o600); err != nil {
		t.Fatal(err)
	}
	history, err := tasktest.ReadHistory(path)
	if err != nil {
		t.Fatal(err)
	}
	return history
}

func TestReplayReportsHandlerChanges(t *testing.T) {
	c, id := suspendedPurchase(t, 3)
	history := exportHistory(t, c, id)
	never := func(context.Context) (int, error) { t.Error("a step has run"); return 0, nil }
	for name, v := range map[string]struct {
		handler func(context.Context, int) (int, error)
		want    worker.ReplayReport
	}{
		"unchanged": {runPurchase, worker.ReplayReport{Outcome: worker.ReplayPending}},
		"a renamed step": {
			func(ctx context.Context, _ int) (int, error) { return worker.Step(ctx, "pay", never) },
			worker.ReplayReport{Outcome: worker.ReplayPending, WouldRun: []string{"pay"}, Unused: []string{"charge", "invoice"}},
		},
		"new branches": {func(ctx context.Context, size int) (int, error) {
			g, ctx := worker.NewGroup(ctx)
			g.Go(func() error { _, err := worker.StepWith(ctx, "audit", worker.StepPolicy{}, never); return err })
			g.Go(func() error { _, err := runPurchase(ctx, size); return err })
			g.Go(func() error { return errors.Join(reminders.Publish(ctx, 1), worker.Sleep(ctx, "nap", time.Hour)) })
			return 0, g.Wait()
		}, worker.ReplayReport{Outcome: worker.ReplayPending, WouldRun: []string{"audit"}, WouldWait: []string{"nap"}, WouldPublish: []string{"reminders"}}},
		"an early return": {
			func(ctx context.Context, _ int) (int, error) { return worker.Step(ctx, "charge", never) },
			worker.ReplayReport{Outcome: worker.ReplayReturned, Result: worker.Result{Data: []byte("42"), ContentType: "application/json"}, Unused: []string{"invoice"}},
		},
		"another type": {func(ctx context.Context, _ int) (int, error) {
			_, err := worker.Step(ctx, "charge", func(context.Context) (bool, error) { return false, nil })
			return 0, err
		}, worker.ReplayReport{Outcome: worker.ReplayFailed, Error: `read the saved result of step "charge"`, Unused: []string{"invoice"}}},
		"a child has become a step": {
			func(ctx context.Context, _ int) (int, error) { return worker.Step(ctx, "invoice", never) },
			worker.ReplayReport{Outcome: worker.ReplayFailed, Error: `"invoice" is recorded as a child task`, Unused: []string{"charge", "invoice"}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := worker.Replay(t.Context(), task.Workflow(purchase, v.handler).Handler, history)
			if strings.Contains(got.Error, v.want.Error) && v.want.Error != "" {
				got.Error = v.want.Error
			}
			if diff := cmp.Diff(v.want, got); err != nil || diff != "" {
				t.Errorf("%v (-want +got):\n%s", err, diff)
			}
		})
	}
}

// nestedStepsHandler returns a handler whose first step contains other steps. The tests of the
// other SDKs have the same handler.
func nestedStepsHandler(outer string) func(context.Context, int) (int, error) {
	decline := func(ctx context.Context, name string) error {
		_, err := worker.StepWith(ctx, name, worker.StepPolicy{MaxAttempts: 1}, func(context.Context) (int, error) { return 0, errors.New("no") })
		if _, failed := errors.AsType[*worker.StepError](err); failed {
			return nil
		}
		return err
	}
	return func(ctx context.Context, _ int) (int, error) {
		_, err := worker.Step(ctx, outer, func(ctx context.Context) (int, error) {
			if err := decline(ctx, "inner failure"); err != nil {
				return 0, err
			}
			return worker.Step(ctx, "inner", func(context.Context) (int, error) { return 1, nil })
		})
		if err != nil {
			return 0, err
		}
		if err := decline(ctx, "failure"); err != nil {
			return 0, err
		}
		if err := worker.Sleep(ctx, "nap", 0); err != nil {
			return 0, err
		}
		worker.StartSleep(ctx, "deadline", time.Hour)
		return worker.WaitSignal[int](ctx, "go", 0)
	}
}

func TestReplayOfNestedStepsFailuresAndSleeps(t *testing.T) {
	m, ctx := tasktest.Start(t), t.Context()
	m.Work(worker.Config{Handlers: task.Handlers(task.Workflow(purchase, nestedStepsHandler("outer")))})
	receipt, err := purchase.Submit(ctx, m.Client(), 0)
	if err := errors.Join(err, m.Advance(ctx, time.Second)); err != nil {
		t.Fatal(err)
	}
	history := exportHistory(t, m.Client(), receipt.ID)
	for outer, want := range map[string]worker.ReplayReport{
		"outer":   {Outcome: worker.ReplayPending},
		"renamed": {Outcome: worker.ReplayPending, WouldRun: []string{"renamed"}, Unused: []string{"outer", "failure", "nap", "deadline"}},
	} {
		got, err := worker.Replay(ctx, task.Workflow(purchase, nestedStepsHandler(outer)).Handler, history)
		if diff := cmp.Diff(want, got); err != nil || diff != "" {
			t.Errorf("as %s: %v (-want +got):\n%s", outer, err, diff)
		}
	}
}

// waitSequenceHandler returns a handler that performs a space-separated list of waits, and
// publishes a value before each. "a|b" waits for either signal, and "a&b" for both. A name that
// starts with "ask" is a request.
func waitSequenceHandler(waits string) func(context.Context, int) (int, error) {
	return func(ctx context.Context, _ int) (int, error) {
		next := func(name string) *worker.Future[worker.Signal[int]] { return worker.NextSignal[int](ctx, name, 0) }
		await := func(wait string) (err error) {
			if a, b, ok := strings.Cut(wait, "|"); ok {
				_, err = worker.Select(ctx, next(a), next(b))
			} else if a, b, ok := strings.Cut(wait, "&"); ok {
				_, err = worker.All(next(a), next(b)).Get(ctx)
			} else if !strings.HasPrefix(wait, "ask") {
				_, err = next(wait).Get(ctx)
			} else {
				request, err := worker.NextRequest[int, int](ctx, wait, 0).Get(ctx)
				if err != nil {
					return err
				}
				return request.Answer(ctx, 1)
			}
			return err
		}
		for i, wait := range strings.Fields(waits) {
			if err := reminders.Publish(ctx, i); err != nil {
				return 0, err
			}
			if err := await(wait); err != nil {
				return 0, err
			}
		}
		return 0, nil
	}
}

func TestReplayOfSignalsAndValues(t *testing.T) {
	m, ctx := tasktest.Start(t), t.Context()
	c := m.Client()
	for i, v := range []struct {
		old, changed string
		early, late  string // the signals sent before and after the first suspension
		unused       []string
	}{
		{old: "go end", late: "go", changed: "start end", unused: []string{"go"}},
		{old: "go end", late: "go", changed: "end", unused: []string{"go"}},
		{old: "go go end", early: "go", late: "go", changed: "go end", unused: []string{"go"}},
		{old: "go go", early: "go", changed: "start", unused: []string{"go"}},
		{old: "ask end", early: "ask", changed: "asks end", unused: []string{"ask"}},
		{old: "end", early: "stray", changed: "start"},
		{old: "a|b end", late: "a b", changed: "c|b end", unused: []string{"a"}},
		{old: "a&b", late: "a", changed: "c&b", unused: []string{"a"}},
	} {
		flow := task.Define[int, int](fmt.Sprint("flow", i))
		receipt, err := flow.Submit(ctx, c, 0)
		send := func(names string) {
			for name := range strings.FieldsSeq(names) {
				_, failed := c.SendSignal(ctx, client.Signal{Task: receipt.ID, Name: name, RequestID: rand.Text()})
				err = errors.Join(err, failed)
			}
		}
		send(v.early)
		m.Work(worker.Config{Handlers: task.Handlers(task.Workflow(flow, waitSequenceHandler(v.old)))})
		err = errors.Join(err, m.Advance(ctx, 0))
		send(v.late)
		if err := errors.Join(err, m.Advance(ctx, 0)); err != nil {
			t.Fatal(err)
		}
		history := exportHistory(t, c, receipt.ID)
		got, err := worker.Replay(ctx, task.Workflow(flow, waitSequenceHandler(v.old)).Handler, history)
		if diff := cmp.Diff(worker.ReplayReport{Outcome: worker.ReplayPending}, got); err != nil || diff != "" {
			t.Errorf("%q unchanged: %v (-want +got):\n%s", v.old, err, diff)
		}
		got, err = worker.Replay(ctx, task.Workflow(flow, waitSequenceHandler(v.changed)).Handler, history)
		if err != nil || !cmp.Equal(got.Unused, v.unused) {
			t.Errorf("%q as %q: unused %q, want %q: %v", v.old, v.changed, got.Unused, v.unused, err)
		}
	}
}

func TestReplayNeedsTheWholeHistory(t *testing.T) {
	c, id := suspendedPurchase(t, 500_000)
	ctx, handler := t.Context(), task.Workflow(purchase, runPurchase).Handler
	if _, err := worker.Replay(ctx, handler, exportHistory(t, c, id)); err == nil || !strings.Contains(err.Error(), "LoadHistory") {
		t.Errorf("a file without a large result: %v", err)
	}
	history, err := tasktest.LoadHistory(ctx, c, id)
	if err != nil {
		t.Fatal(err)
	}
	history.Task.Steps = append(history.Task.Steps, &taskraftv1.Step{Kind: taskraftv1.StepKind_STEP_SIGNAL, Name: "approve"})
	if got, err := worker.Replay(ctx, handler, history); string(got.Result.Data) != "500042" {
		t.Errorf("a loaded history: %+v, %v", got, err)
	}

	if err := c.Signal(ctx, id, "approve", nil); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Wait(ctx, id); err != nil {
		t.Fatal(err)
	}
	if _, err := worker.Replay(ctx, handler, exportHistory(t, c, id)); err == nil || !strings.Contains(err.Error(), "--keep-steps") {
		t.Errorf("after a success: %v", err)
	}
}
