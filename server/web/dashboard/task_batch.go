package dashboard

import (
	"context"
	"fmt"
	"strings"

	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// taskBatchView is the batch of a task, with the task's neighbours in that batch.
type taskBatchView struct {
	*taskraftv1.Batch
	Place    uint64 // the task's position, starting at 1
	Previous *taskNode
	Next     *taskNode
}

// stateCount is a link to the tasks of a batch in one state.
type stateCount struct {
	State, To string
	N         uint64
}

// Counts returns a link for each state that has tasks of the batch.
func (b *taskBatchView) Counts() []stateCount {
	var out []stateCount
	for _, c := range []stateCount{
		{"scheduled", "", b.GetScheduled()},
		{"ready", "", b.GetReady()},
		{"running", "", b.GetRunning()},
		{"stopping", "", b.GetStopping()},
		{"succeeded", "", b.GetSucceeded()},
		{"dead", "", b.GetDead()},
		{"cancelled", "", b.GetCancelled()},
	} {
		if c.N > 0 {
			c.To = fmt.Sprintf("ui/tasks?batch=%d&state=%s", b.GetId(), strings.ToUpper(c.State))
			out = append(out, c)
		}
	}
	return out
}

// loadTaskBatch reads a task's batch and its neighbours. It returns nil if the batch cannot be
// read.
func (h *Handler) loadTaskBatch(ctx context.Context, t *taskraftv1.Task) *taskBatchView {
	resp, err := h.batches.GetBatch(ctx, &taskraftv1.GetBatchRequest{Id: t.GetBatch(), Consistency: stale})
	if err != nil {
		return nil // a batch's record is removed a day after it finishes
	}
	b := &taskBatchView{Batch: resp.GetBatch(), Place: t.GetId() - resp.GetBatch().GetFirstTask() + 1}
	h.readState(ctx, func(m stateview.View) {
		builder := relationBuilder{m: m}
		if b.Place > 1 {
			b.Previous = new(builder.newNode(t.GetId() - 1))
		}
		if b.Place < b.GetTotal() {
			b.Next = new(builder.newNode(t.GetId() + 1))
		}
	})
	return b
}
