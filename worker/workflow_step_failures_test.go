package worker_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

func TestEventNamesTheFailedStep(t *testing.T) {
	broken := errors.New("broken")
	step := func(ctx context.Context, name string, do func(context.Context) error) error {
		_, err := worker.Step(ctx, name, func(ctx context.Context) (int, error) { return 0, do(ctx) })
		return err
	}
	fail := func(context.Context) error { return broken }
	cases := map[string]struct {
		handler func(context.Context) error
		want    string
	}{
		"wrapped": {func(ctx context.Context) error { return fmt.Errorf("order: %w", step(ctx, "book", fail)) }, "book"},
		"nested": {func(ctx context.Context) error {
			return step(ctx, "outer", func(ctx context.Context) error { return fmt.Errorf("outer: %w", step(ctx, "inner", fail)) })
		}, "inner"},
		"fallback": {func(ctx context.Context) error {
			_ = step(ctx, "first", func(context.Context) error { return worker.Permanent(broken) })
			return step(ctx, "second", fail)
		}, "second"},
		"handled": {func(ctx context.Context) error {
			_ = step(ctx, "book", func(context.Context) error { return worker.Permanent(broken) })
			return errors.New("something else")
		}, ""},
		"panic": {func(ctx context.Context) error {
			return step(ctx, "book", func(context.Context) error { panic("broken") })
		}, "book"},
		"timeout": {func(ctx context.Context) error {
			_ = step(ctx, "hang", func(ctx context.Context) error {
				<-ctx.Done()
				return ctx.Err()
			})
			return errors.New("gave up")
		}, "hang"},
	}
	m := tasktest.Start(t)
	m.Work(worker.Config{Slots: len(cases), Default: worker.Workflow(func(ctx context.Context, task *worker.Task) (worker.Result, error) {
		if err := step(ctx, "quick", func(context.Context) error { return nil }); err != nil {
			return worker.Result{}, err
		}
		return worker.Result{}, cases[task.Kind].handler(ctx)
	})})
	for kind, tt := range cases {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			spec := client.Task{Kind: kind, MaxAttempts: 1}
			if kind == "timeout" {
				spec.Timeout = 2 * time.Second
			}
			receipt, err := m.Client().Submit(t.Context(), spec)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := m.Client().Wait(t.Context(), receipt.ID); err != nil {
				t.Fatal(err)
			}
			page, err := m.Client().EventPage(t.Context(), client.EventQuery{Task: receipt.ID, Types: []string{"step_recorded", "dead"}}, 10)
			if err != nil || len(page.GetEvents()) < 2 {
				t.Fatal(page, err)
			}
			recorded, dead := page.GetEvents()[0], page.GetEvents()[len(page.GetEvents())-1]
			if recorded.GetStepElapsed() == nil || dead.GetStep() != tt.want || (dead.GetStepElapsed() != nil) != (tt.want != "") {
				t.Errorf("got %v and %v, want the step %q", recorded, dead, tt.want)
			}
		})
	}
}
