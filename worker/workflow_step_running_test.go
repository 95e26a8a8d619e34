package worker_test

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

func TestRunningStepIsVisible(t *testing.T) {
	for _, mode := range []string{"stream", "push"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			order := task.Define[int, int]("order")
			charged := make(chan struct{})
			cfg := worker.Config{Handlers: task.Handlers(task.Workflow(order, func(ctx context.Context, _ int) (int, error) {
				return worker.Step(ctx, "charge", func(ctx context.Context) (int, error) {
					select {
					case <-charged:
					case <-ctx.Done():
					}
					return 0, ctx.Err()
				})
			}))}
			if mode == "push" {
				l, err := net.Listen("tcp", "127.0.0.1:0")
				if err != nil {
					t.Fatal(err)
				}
				cfg.Push = &worker.Push{Listener: l}
			}
			m := tasktest.Start(t)
			m.Work(cfg)
			defer close(charged)
			spec, err := order.Task(1)
			if err != nil {
				t.Fatal(err)
			}
			receipt, err := m.Client().Submit(ctx, spec)
			if err != nil {
				t.Fatal(err)
			}
			for range time.Tick(20 * time.Millisecond) {
				got, err := m.Client().Get(ctx, receipt.ID)
				if err != nil {
					t.Fatal("no running step was reported:", err)
				}
				if steps := got.GetRunningSteps(); len(steps) > 0 {
					if len(steps) != 1 || steps[0].GetName() != "charge" {
						t.Errorf("running steps are %v, want charge", steps)
					}
					return
				}
			}
		})
	}
}
