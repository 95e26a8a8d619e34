package worker_test

import (
	"context"
	"testing"

	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

func BenchmarkThreeSteps(b *testing.B) {
	order := task.Define[int, int]("order")
	m := tasktest.Start(b)
	m.Work(worker.Config{Slots: 64, Handlers: task.Handlers(task.Workflow(order, func(ctx context.Context, n int) (_ int, err error) {
		for _, name := range []string{"reserve", "charge", "ship"} {
			if n, err = worker.Step(ctx, name, func(context.Context) (int, error) { return n + 1, nil }); err != nil {
				return 0, err
			}
		}
		return n, nil
	}))})
	b.SetParallelism(32)
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			if n, err := order.Run(b.Context(), m.Client(), 0); n != 3 || err != nil {
				b.Error(n, err)
			}
		}
	})
}
