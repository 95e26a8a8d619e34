package fsm

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// MaxProgressMessage is the maximum length of a progress message, in bytes.
const MaxProgressMessage = 256

// saveProgress applies a SaveProgress command, which records how far attempts had got when they
// ended without success. The progress of a running attempt changes too often to enter the log.
func (m *Machine) saveProgress(c *fsmpb.SaveProgress) Result {
	for _, p := range c.GetItems() {
		old, ok := m.tasks.Get(p.GetTask())
		if !ok || !old.KeepsProgressOf(p.GetFence()) {
			continue
		}
		t := *old
		t.EditExtras().LastProgress = &fsmpb.AttemptProgress{
			Fence: p.Fence, FractionBits: p.FractionBits, Done: p.Done, Total: p.Total, At: p.At,
			Message: Clip(p.Message, MaxProgressMessage),
		}
		m.put(m.queueStates[old.Queue], old, &t)
	}
	return Result{Outcome: Accepted}
}
