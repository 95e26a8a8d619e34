package tasktest_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sync/errgroup"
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

// suspendedPurchase returns a purchase that waits for its approval, with an invoice of this size.
func suspendedPurchase(t *testing.T, size int) (*client.Client, uint64) {
	m := tasktest.Start(t)
	m.Work(worker.Config{Handlers: task.Handlers(task.Handle(purchase, runPurchase), task.Handle(invoice, func(_ context.Context, n int) (string, error) {
		return strings.Repeat("x", n), nil
	}))})
	receipt, err := purchase.Submit(t.Context(), m.Client(), size)
	if err := errors.Join(err, m.Advance(t.Context(), 0)); err != nil {
		t.Fatal(err)
	}
	return m.Client(), receipt.ID
}

// exported returns a task's history as it is read from a file that begins with a byte order mark.
func exported(t *testing.T, c *client.Client, id uint64) worker.History {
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

func TestReplay(t *testing.T) {
	c, id := suspendedPurchase(t, 3)
	history := exported(t, c, id)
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
			g, ctx := errgroup.WithContext(ctx)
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
			got, err := worker.Replay(t.Context(), task.Handle(purchase, v.handler).Handler, history)
			if strings.Contains(got.Error, v.want.Error) && v.want.Error != "" {
				got.Error = v.want.Error
			}
			if diff := cmp.Diff(v.want, got); err != nil || diff != "" {
				t.Errorf("%v (-want +got):\n%s", err, diff)
			}
		})
	}
}

func TestReplayNeedsTheWholeHistory(t *testing.T) {
	c, id := suspendedPurchase(t, 500_000)
	ctx, handler := t.Context(), task.Handle(purchase, runPurchase).Handler
	if _, err := worker.Replay(ctx, handler, exported(t, c, id)); err == nil || !strings.Contains(err.Error(), "LoadHistory") {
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
	if _, err := worker.Replay(ctx, handler, exported(t, c, id)); err == nil || !strings.Contains(err.Error(), "--keep-steps") {
		t.Errorf("after a success: %v", err)
	}
}
