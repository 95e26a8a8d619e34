package fsm

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// cancel applies a Cancel command (S14). Waiting tasks are cancelled immediately, and running tasks
// as soon as they have stopped. A workflow that is inside a saga compensates first.
func (m *Machine) cancel(c *fsmpb.Cancel) Result {
	reason := Clip(c.GetReason(), MaxError)
	if reason == "" {
		reason = ReasonCancelled
	}
	outcomes := make([]Outcome, len(c.GetTasks()))
	for i, id := range c.GetTasks() {
		t, o := m.findTask(id)
		switch {
		case t == nil:
			outcomes[i] = o
		case m.cancelStoppedSaga(t, reason):
			if t.CutOff && t.MustCompensate() {
				m.giveUpCutOffSteps(id)
			}
			outcomes[i] = Accepted
		case t.State == Cancelled, t.Cancelling():
			outcomes[i] = Duplicate
		case t.State.Terminal():
			outcomes[i] = AlreadyTerminal
		case base.Mutated("M19") && t.State == Ready:
			outcomes[i] = Accepted
		default:
			m.cancelTask(m.queueStates[t.Queue], t, reason)
			outcomes[i] = Accepted
		}
	}
	return Result{Outcome: Accepted, Outcomes: outcomes}
}
