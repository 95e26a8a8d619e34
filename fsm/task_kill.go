package fsm

import (
	"cmp"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// kill applies a Kill command, which makes tasks Dead.
func (m *Machine) kill(c *fsmpb.Kill) Result {
	reason := cmp.Or(Clip(c.GetReason(), MaxError), ReasonKilled)
	outcomes := make([]Outcome, len(c.GetTasks()))
	for i, id := range c.GetTasks() {
		t, o := m.findTask(id)
		if t != nil {
			o = m.killOne(t, reason)
		}
		outcomes[i] = o
	}
	return Result{Outcome: Accepted, Outcomes: outcomes}
}

// killOne kills a task if its state allows that.
func (m *Machine) killOne(t *Task, reason string) Outcome {
	o := m.checkKill(t)
	if o == Accepted {
		m.killTask(m.queueStates[t.Queue], t, Dead, reason)
	}
	return o
}

// checkKill returns Accepted if t can be killed. An open broadcast can only be cancelled, and so can a
// running task below feature level 8.
func (m *Machine) checkKill(t *Task) Outcome {
	switch {
	case t.State == Dead, t.AfterKill == Dead:
		return Duplicate
	case t.State.Terminal():
		return AlreadyTerminal
	case !t.IsPending() && (t.Broadcast() != nil || !m.atLevel(feature.Compensations)):
		return NotWaiting
	}
	return Accepted
}
