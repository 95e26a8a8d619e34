package dashboard

import (
	"cmp"
	"context"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// describeQueuePosition describes the position of a READY task among the ready tasks of its queue,
// by priority and then by wait time. In a long queue it counts only by submit order, which an index
// can do. It returns "" for a task in any other state.
func (h *Handler) describeQueuePosition(ctx context.Context, t *taskraftv1.Task) (text string) {
	h.readState(ctx, func(m stateview.View) {
		self, _ := m.Task(t.GetId())
		if self == nil || self.State != fsm.Ready {
			return
		}
		ready := &fsmpb.TaskFilter{Queue: self.Queue, States: []uint32{uint32(fsm.Ready)}}
		total, position := m.Count(ready), 1
		if total > maxScannedTasks {
			ready.Last = self.ID
			text = "Number " + formatNumber(m.Count(ready)) + " of " + formatNumber(total) + " ready tasks by submit time. Higher priorities go first."
			return
		}
		for other := range m.Find(ready, 0) {
			if cmp.Or(cmp.Compare(self.Priority, other.Priority), cmp.Compare(other.EligibleAt, self.EligibleAt), cmp.Compare(other.ID, self.ID)) < 0 {
				position++
			}
		}
		text = "Number " + formatNumber(position) + " of " + plural(total, "ready task") + "."
	})
	return text
}
