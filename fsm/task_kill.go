package fsm

import (
	"cmp"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// kill applies a Kill command, which makes waiting tasks Dead. It rejects tasks that a worker
// holds: to stop such a task, cancel it.
func (m *Machine) kill(c *fsmpb.Kill) Result {
	reason := cmp.Or(Clip(c.GetReason(), MaxError), ReasonKilled)
	outcomes := make([]Outcome, len(c.GetTasks()))
	for i, id := range c.GetTasks() {
		t, o := m.findTask(id)
		switch {
		case t == nil:
		case t.State == Dead:
			o = Duplicate
		case t.State.Terminal():
			o = AlreadyTerminal
		case t.State == Running, t.State == Stopping:
			o = NotWaiting
		default:
			m.killTask(m.queueStates[t.Queue], t, reason)
			o = Accepted
		}
		outcomes[i] = o
	}
	return Result{Outcome: Accepted, Outcomes: outcomes}
}
