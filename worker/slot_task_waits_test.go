package worker_test

import (
	"context"
	"slices"
	"testing"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/task"
)

func TestWorkerWarnsWhenAllSlotsWaitForTasks(t *testing.T) {
	unserved := task.Define[int, int]("unserved", func(t *client.Task) { t.Queue = "unserved" })
	for name, wait := range map[string]func(context.Context, *client.Client, uint64){
		"Wait": func(ctx context.Context, c *client.Client, id uint64) { _, _ = c.Wait(ctx, id) },
		"Ask": func(ctx context.Context, c *client.Client, id uint64) {
			_, _ = depositRequest.Ask(ctx, c, client.Signal{Task: id}, 1)
		},
		"WaitAll": func(ctx context.Context, c *client.Client, id uint64) {
			for range c.WaitAll(ctx, slices.Values([]uint64{id})) {
			}
		},
		"Result": func(ctx context.Context, c *client.Client, id uint64) {
			_, _ = c.SubmitAsync(ctx, client.Task{Queue: "unserved", After: []uint64{id}}).Result()
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newWorkflowRig(t)
			c := r.master.Client()
			awaited, err := unserved.Submit(t.Context(), c, 0)
			r.must(err)
			r.config.Slots = 2
			r.usesHandle = true
			r.deploy(func(ctx context.Context, _ int) (int, error) {
				r.record("waiting")
				wait(ctx, c, awaited.ID)
				return 0, nil
			})
			r.eventually("the first handler", func() bool { return len(r.recorded()) == 1 })
			_, err = rigFlow.Submit(t.Context(), c, 0)
			r.must(err)
			r.eventually("the warning", func() bool { return r.countInLog("all slots wait for other tasks") > 0 })
			if r.countInLog("all slots wait") != 1 || r.countInLog("count=2") != 1 {
				t.Error("want one warning, for both slots")
			}
			_, _, err = c.Cancel(t.Context(), awaited.ID, "")
			r.must(err)
		})
	}
}
