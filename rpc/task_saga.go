package rpc

import (
	"fmt"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/fsm"
)

// describeCutOff returns the advice that follows the error of a Dead or Cancelled task, if unfinished work may have had
// an effect that no compensation has undone. Otherwise it returns "".
func describeCutOff(t *fsm.Task) string {
	if t.State != fsm.Dead && t.State != fsm.Cancelled {
		return ""
	}
	steps := t.Steps().Done
	halfDoneCall := slices.IndexFunc(steps, func(s fsm.Step) bool { return s.Error == fsm.ErrorHalfDone })
	cutOffCall := slices.IndexFunc(steps, func(s fsm.Step) bool { return s.Error == fsm.ErrorCutOff })
	switch {
	case cutOffCall >= 0:
		return fmt.Sprintf("The child task %d was cut off, and may have had its effect. The saga does not "+
			"compensate a child without a result. Check whether there is anything to undo.", steps[cutOffCall].Task)
	case halfDoneCall >= 0:
		return fmt.Sprintf("The child task %d was cancelled after some of its steps, and has no saga that undoes them. "+
			"Check whether there is anything to undo.", steps[halfDoneCall].Task)
	case !t.CutOff || t.State != fsm.Dead:
	case hasDiedBeforeCompensating(t):
		return "The task was cancelled, and has not compensated. A step that was cut off may have had its effect, " +
			"and has to succeed before it can be undone. Retry the task, or cancel it again to compensate without that step."
	case t.Saga == fsm.NoSaga && t.IsChild():
		return "An earlier attempt was cut off, and may have had its effect. The saga that has called this task does not " +
			"compensate a child that has failed. Check whether there is anything to undo."
	case t.Saga == fsm.SagaOpen && fsm.CountFailedSagas(steps) > 0:
		return "An earlier attempt was cut off, so a step that has failed since may have had its effect. The saga does not " +
			"compensate such a step. Check whether there is anything to undo."
	}
	if fsm.HasStoppedWhileCompensating(t) {
		return "A saga of this task has begun to compensate, and may have work left to undo. Retry the task to continue."
	}
	return ""
}

// describeKeptFailures returns the advice that follows the error of a task with fsm.KeptFailures, and otherwise "".
func describeKeptFailures(t *fsm.Task) string {
	const maxNamed = 10
	names := fsm.KeptFailures(t)
	if len(names) == 0 {
		return ""
	}
	var list []string
	for _, name := range names[:min(len(names), maxNamed)] {
		list = append(list, quoted(name))
	}
	if len(names) > maxNamed {
		list = append(list, "and others")
	}
	return fmt.Sprintf("A retry does not repeat these failed steps of a compensation, because a later step may have been their fallback: %s. "+
		"If the history shows that nothing has replaced such a step, retry task %d from that step.", strings.Join(list, ", "), t.ID)
}

// withAdvice appends advice to an error as a new paragraph. Either may be empty.
func withAdvice(errorText, advice string) string {
	if errorText == "" || advice == "" {
		return errorText + advice
	}
	return errorText + "\n\n" + advice
}

// owesCompensations reports whether t has died with compensations that a retry would run.
func owesCompensations(t *fsm.Task) bool {
	return fsm.HasStoppedWhileCompensating(t) || (t.State == fsm.Dead && fsm.HasFailedCompensation(t))
}

// isInSaga reports whether cancelling t would run compensations. A saga that has failed is still open
// in the state of its Dead task, although it has compensated.
func isInSaga(t *fsm.Task) bool {
	hasStopped := t.State == fsm.Dead || (t.State == fsm.Cancelled && t.AfterKill != 0)
	isOpen := t.Saga == fsm.SagaOpen && (t.Unfinished() || (hasStopped && fsm.CountFailedSagas(t.Steps().Done) == 0))
	hasFailedToCompensate := t.State == fsm.Dead && t.MustCompensate() && t.Reason != fsm.ReasonDeadline
	return isOpen || hasFailedToCompensate || (t.Saga != fsm.NoSaga && owesCompensations(t))
}

// hasDiedBeforeCompensating reports whether a cancelled workflow has used up its attempts on the repeat of
// a step that was cut off.
func hasDiedBeforeCompensating(t *fsm.Task) bool {
	if t.State != fsm.Dead || !t.CutOff || !t.MustCompensate() {
		return false
	}
	steps := t.Steps().Done
	cancellation := slices.IndexFunc(steps, func(s fsm.Step) bool { return s.StepKey == fsm.CancellationKey })
	return cancellation >= 0 && fsm.CountFailedSagas(steps[cancellation:]) == 0
}
