package fsm

import (
	"slices"
	"strings"

	"github.com/taskraft/taskraft/fsm/feature"
)

// A manual retry runs the compensations again that have failed. Two kinds need help from the masters:
//
//   - A compensation may have failed through the recorded failure of a step inside it. The other compensations
//     have run since, so that failure looks handled. The worker therefore names the step.
//   - The compensation may belong to a child task, and its workflow has continued without that child. The child
//     must do no new work, so it is retried and cancelled at once.

// failedCompensationTag starts the result of a StepFailure that records the permanent failure of a compensation. The
// names of the failed steps inside the compensation follow, each after a zero byte. An empty name separates the steps
// that a retry repeats from those whose failures it keeps, because a fallback may have replaced them.
const failedCompensationTag = "compensation"

// failedCompensation is the recorded failure of a compensation.
type failedCompensation struct {
	name           string
	repeated, kept []string // the failed steps inside the compensation
}

// failedCompensations returns the recorded failures of the compensations that have yet to succeed. lastFailures is the
// result of failingSteps.
func failedCompensations(s *Steps, lastFailures map[string]int) (failures []failedCompensation) {
	for i := range s.Done {
		d := &s.Done[i]
		if _, isFailing := lastFailures[d.Name]; !isFailing || d.Kind != StepFailure {
			continue
		}
		head, tail, _ := strings.Cut(string(d.Result), "\x00\x00")
		if fields := strings.Split(head, "\x00"); fields[0] == failedCompensationTag {
			kept := strings.FieldsFunc(tail, func(r rune) bool { return r == 0 })
			failures = append(failures, failedCompensation{d.Name, fields[1:], kept})
		}
	}
	return failures
}

// stepsOfFailedCompensations returns the names of the compensations that have yet to succeed, and of the steps that
// have made them fail. lastFailures is the result of failingSteps.
func stepsOfFailedCompensations(s *Steps, lastFailures map[string]int) map[string]bool {
	names := make(map[string]bool)
	for _, c := range failedCompensations(s, lastFailures) {
		names[c.name] = true
		for _, inner := range c.repeated {
			names[inner] = true
		}
	}
	return names
}

// CountFailedSagas counts the marker steps that the SDKs record before a saga's first compensation.
func CountFailedSagas(steps []Step) (n int) {
	for i := range steps {
		if steps[i].Kind == StepRun && strings.Contains(steps[i].Name, " (compensating") {
			n++
		}
	}
	return n
}

// HasStoppedWhileCompensating reports whether t has run out of attempts, or was killed, after one of its sagas had begun
// to compensate. The masters do not know whether that saga has finished.
func HasStoppedWhileCompensating(t *Task) bool {
	isInterrupted := t.State == Dead && t.Reason != ReasonPermanent && t.Reason != ReasonDeadline
	return isInterrupted && t.Saga != NoSaga && CountFailedSagas(t.Steps().Done) > 0
}

// KeptFailures returns the failed steps inside the unfinished compensations of a Dead task that a plain retry would not
// repeat, because a fallback may have replaced them. They are sorted by name.
func KeptFailures(t *Task) (names []string) {
	s := t.Steps()
	if t.State != Dead || s.Len() == 0 {
		return nil
	}
	lastFailures := failingSteps(s)
	for _, c := range failedCompensations(s, lastFailures) {
		names = append(names, c.kept...)
	}
	if HasStoppedWhileCompensating(t) { // that compensation has no recorded failure that lists its steps
		effects := findLatestEffects(s)
		for i := startOfLastOuterStep(s); i < len(s.Done); i++ {
			if last, isFailing := lastFailures[s.Done[i].Name]; isFailing && last == i && effects.anyStartedAfterStep(s, i) {
				names = append(names, s.Done[i].Name)
			}
		}
	}
	repeated := stepsOfFailedCompensations(s, lastFailures)
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool {
		_, isFailing := lastFailures[name]
		return !isFailing || repeated[name]
	})
}

// startOfLastOuterStep returns the position after the last result of a step that is not nested in another. It skips the
// SDKs' markers for the start of a step.
func startOfLastOuterStep(s *Steps) int {
	for i, d := range slices.Backward(s.Done) {
		if d.Kind == StepRun && !strings.HasSuffix(d.ContentType, "; nested=1") && !strings.Contains(d.Name, " (started") {
			return i + 1
		}
	}
	return 0
}

// HasFailedCompensation reports whether one of t's compensations has failed permanently, and not succeeded since.
func HasFailedCompensation(t *Task) bool {
	return len(failedCompensations(t.Steps(), failingSteps(t.Steps()))) > 0
}

// hasDiedInSaga reports whether t is a Dead workflow that may have work to undo, and was not killed.
func hasDiedInSaga(t *Task) bool {
	return t.State == Dead && t.Saga != NoSaga && t.AfterKill == 0
}

// mayRetryOnlyToCompensate reports whether a child task can be retried although its workflow has continued without it.
func mayRetryOnlyToCompensate(t *Task, redo Redo) bool {
	return !redo.IsSet() && (t.MustCompensate() || hasDiedInSaga(t))
}

// cancelRetriedSaga makes a workflow that has just been retried run only its compensations.
func (m *Machine) cancelRetriedSaga(id uint64, reason string) {
	if t, _ := m.tasks.Get(id); !t.Cancelling() {
		m.cancelTask(m.queueStates[t.Queue], t, reason)
	}
}

// failedChildren returns the IDs of t's child tasks that have finished, and whose failures are in t's history. If t has
// finished too, the result includes the finished children for which t was still waiting.
func (m *Machine) failedChildren(t *Task) (ids []uint64) {
	s := t.Steps()
	for i := range s.Done {
		if d := &s.Done[i]; d.Kind == StepCall && d.Error != "" && m.searchIndex.HasFinished(d.Task) {
			ids = append(ids, d.Task)
		}
	}
	for _, w := range s.Calls {
		if !t.Unfinished() && m.searchIndex.HasFinished(w.Task) {
			ids = append(ids, w.Task)
		}
	}
	return ids
}

// resumeCompensationsBelow plans a call of resumeCompensations for each failed child of t.
func (m *Machine) resumeCompensationsBelow(t *Task) {
	if !m.atLevel(feature.Compensations) {
		return
	}
	m.spendBudget(t.Steps().Len() / itemsScannedPerBudgetUnit)
	for _, id := range m.failedChildren(t) {
		m.childTasks.enqueueChildReconciliation(id, t.ID)
	}
}

// resumeCompensations handles a child task that a retried workflow has continued without. If the child has died inside a
// saga, it runs again to compensate. Otherwise one of its own children may have to.
func (m *Machine) resumeCompensations(child *Task) {
	switch {
	case hasDiedInSaga(child):
		m.cancelStoppedSaga(child, ReasonCaller)
	case child.State == Dead || child.State == Cancelled:
		m.resumeCompensationsBelow(child)
	}
}
