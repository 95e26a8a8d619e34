package fsm

import (
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// TestTickLeavesBudget checks that a tick with a limit leaves budget for the assignment that
// follows it, however much work is due.
func TestTickLeavesBudget(t *testing.T) {
	w := newTestMachine(t)
	w.raiseLevel()
	for range 2 * MaxTransitions / benchBatchSize {
		specs := benchSpecs(benchBatchSize)
		for _, s := range specs {
			s.Delay, s.Payload = Minute, nil
		}
		w.apply(submitCmd(specs...))
	}
	w.apply(openCmd(&fsmpb.OpenSession{Worker: "w", Boot: "a", Slots: 1, Queues: []*fsmpb.QueueWeight{{Queue: "other"}}}))
	w.now += Minute
	tick := tickCmd()
	tick.GetTick().Most = 100
	a := w.apply(tick, submitCmd(&fsmpb.TaskSpec{Queue: "other"}), assignCmd(1, 1))
	if ready := w.m.Queue("bench").Counts[Ready]; ready != 100 || len(a.Results[2].Tasks) != 1 || w.m.NextDue() != w.now {
		t.Errorf("%d tasks are ready, %d assigned, and the next tick is due at %d", ready, len(a.Results[2].Tasks), w.m.NextDue())
	}
}
