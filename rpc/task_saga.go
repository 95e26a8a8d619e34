package rpc

import (
	"slices"
	"strings"

	"github.com/taskraft/taskraft/fsm"
)

// failedRepeatAdvice follows the error of a task for which hasDiedBeforeCompensating is true.
const failedRepeatAdvice = "\n\nThe task was cancelled, and has not compensated. A step that was cut off may have had its effect, " +
	"and has to succeed before it can be undone. Retry the task, or cancel it again to compensate without that step."

// isInSaga reports whether cancelling t would run compensations. A saga that has failed is still open
// in the state of its Dead task, although it has compensated.
func isInSaga(t *fsm.Task) bool {
	hasStopped := t.State == fsm.Dead || (t.State == fsm.Cancelled && t.AfterKill != 0)
	isOpen := t.Saga == fsm.SagaOpen && (t.Unfinished() || (hasStopped && countFailedSagas(t.Steps().Done) == 0))
	return isOpen || hasDiedBeforeCompensating(t)
}

// hasDiedBeforeCompensating reports whether a cancelled workflow has used up its attempts on the repeat of
// a step that was cut off.
func hasDiedBeforeCompensating(t *fsm.Task) bool {
	if t.State != fsm.Dead || !t.CutOff || !t.MustCompensate() {
		return false
	}
	steps := t.Steps().Done
	cancellation := slices.IndexFunc(steps, func(s fsm.Step) bool { return s.StepKey == fsm.CancellationKey })
	return cancellation >= 0 && countFailedSagas(steps[cancellation:]) == 0
}

// countFailedSagas counts the marker steps that the SDKs record before a saga's first compensation.
func countFailedSagas(steps []fsm.Step) (n int) {
	for i := range steps {
		if steps[i].Kind == fsm.StepRun && strings.Contains(steps[i].Name, " (compensating") {
			n++
		}
	}
	return n
}
