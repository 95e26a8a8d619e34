package model

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// This file models the effect of a retry, a retry from a step and a restart on a workflow
// (docs/guides/workflows.md).

// handlerAction is something that a handler has started: either a step at a position in the
// history, or a wait.
type handlerAction struct {
	position int
	fence    uint64
	// wait is nil if the action is a step. It is also nil for a finished wait that was opened below
	// feature level 4.
	wait *wait
}

func (t *Task) actionAt(i int) handlerAction {
	if w := t.steps[i].wait; w != nil && w.fence != 0 {
		return handlerAction{wait: w, fence: w.fence}
	}
	return handlerAction{position: i, fence: t.steps[i].fence}
}

// firstTry returns the position of the first try of the step at position i.
func (t *Task) firstTry(i int) int {
	isTry := func(s step) bool {
		return s.kind == stepKindResult || s.kind == stepKindFailedTry || s.kind == stepKindRetryDelay
	}
	if !isTry(t.steps[i]) {
		return i
	}
	return slices.IndexFunc(t.steps, func(s step) bool { return isTry(s) && s.name == t.steps[i].name })
}

// startedAfterSeeing reports whether the handler already knew the step at position i of the history
// when it started action.
func (t *Task) startedAfterSeeing(action handlerAction, i int) bool {
	s := t.steps[i]
	if s.fenceAtArrival != 0 {
		return action.fence > s.fenceAtArrival
	}
	if action.wait != nil {
		return action.wait.since >= s.at
	}
	return action.position > i
}

// wasHandled reports whether the handler started a step or a child task, or answered a request,
// after it had seen the failure at the given position.
func (t *Task) wasHandled(failure int) bool {
	for i, s := range t.steps {
		first := !slices.ContainsFunc(t.steps[:i], func(o step) bool {
			return o.name == s.name && (o.kind == stepKindResult || o.kind == stepKindFailedTry)
		})
		if (s.kind == stepKindCall || s.kind == stepKindAnswer || ((s.kind == stepKindResult || s.kind == stepKindFailedTry) && first)) && t.startedAfterSeeing(t.actionAt(i), failure) {
			return true
		}
	}
	return slices.ContainsFunc(t.calls(), func(w *wait) bool { return t.startedAfterSeeing(handlerAction{wait: w, fence: w.fence}, failure) })
}

// mayRunAgain reports whether a retry of t would add no effect that its parent has done without.
// A child that its parent has done without may only undo its work.
func (m *Machine) mayRunAgain(t *Task) bool {
	return t.onlyCompensates() || t.diedInSaga() || m.isWantedByParent(t)
}

// isWantedByParent reports whether t's parent workflow waits for t, or would after a retry. It is true for
// a task that is not a child.
func (m *Machine) isWantedByParent(t *Task) bool {
	if !t.isChild {
		return true
	}
	caller := cmp.Or(m.tasks[t.Follows], m.archive.callers[t.Follows])
	if caller == nil || caller.State == Succeeded {
		return false
	}
	waits := slices.ContainsFunc(caller.calls(), func(w *wait) bool { return w.task == t.ID })
	if !caller.Terminal() {
		return waits
	}
	for i, s := range caller.steps {
		waits = waits || (s.task == t.ID && s.error != "" && s.fence == 0 && !caller.wasHandled(i))
	}
	return waits && m.isWantedByParent(caller) && (caller.ReplacedBy == 0 || m.level < 5)
}

// hasUnhandledFailure reports whether a step has only failed, and its last failure was not handled.
func (t *Task) hasUnhandledFailure(name string) bool {
	for i, s := range slices.Backward(t.steps) {
		if s.name == name && (s.kind == stepKindResult || s.kind == stepKindFailedTry) {
			return s.kind == stepKindFailedTry && !t.wasHandled(i)
		}
	}
	return false
}

func (t *Task) hasStep(name string) bool {
	return slices.ContainsFunc(t.steps, func(s step) bool { return s.name == name && !s.isPublished() }) ||
		slices.ContainsFunc(t.waits, func(w *wait) bool { return w.name == name })
}

// mustChooseSteps reports whether a retry changes the payload of a workflow whose history has results
// of the old payload, without saying which of them to keep.
func (t *Task) mustChooseSteps(c *fsmpb.Retry) bool {
	change := c.GetChange()
	if change == nil || change.Payload == nil || c.KeepSteps != nil || c.GetFromStep() != "" {
		return false
	}
	input := t.Payload + t.PayloadBlob
	if len(t.steps) > 0 && t.steps[0].kind == stepKindRestart {
		input = t.steps[0].result + t.steps[0].blob
	}
	hasResults := len(t.waits) > 0 || slices.ContainsFunc(t.steps, func(s step) bool {
		return s.kind == stepKindResult || s.kind == stepKindCall || s.kind == stepKindAnswer
	})
	return hasResults && input != string(change.Payload)+change.PayloadBlob
}

// rewind drops the steps that a retry asks to run again, if any.
func (t *Task) rewind(c *fsmpb.Retry) {
	defer t.forgetFailures(c.GetFailedStep())
	switch {
	case c.KeepSteps != nil && !c.GetKeepSteps() && len(t.steps)+len(t.waits) > 0:
		t.rewindToStart()
	case c.GetFromStep() != "":
		t.rewindTo(c.GetFromStep())
	default:
		return
	}
	t.reopenSagaIfUntouched()
}

// rewindToStart keeps only what rewindTo always keeps.
func (t *Task) rewindToStart() {
	var kept []step
	for _, s := range t.steps {
		s.skips, s.binding = 0, false
		if s.isPublished() || s.kind == stepKindRestart || (s.kind == stepKindSignal && s.error == "") {
			kept = append(kept, s)
		}
	}
	t.steps, t.waits = kept, nil
	t.round++
}

// rewindTo prepares a workflow's history for a retry from the named step. It drops the steps with
// that name, and everything that the handler did after it had seen the first of them. It never
// rewinds past a restart of the workflow.
//
// Published values stay. Signals that others have sent stay too, unless they have the given name. A
// signal that is dropped loses its answer as well.
func (t *Task) rewindTo(name string) {
	first := slices.IndexFunc(t.steps, func(s step) bool { return s.name == name && !s.isPublished() })
	var kept []step
	for i, s := range t.steps {
		isRequest := func(o step) bool { return o.kind == stepKindSignal && o.name == name && o.requestID == s.requestID }
		if s.kind == stepKindAnswer && s.name == name && slices.ContainsFunc(t.steps, isRequest) {
			continue
		}
		later := first >= 0 && s.kind != stepKindRestart && t.startedAfterSeeing(t.actionAt(t.firstTry(i)), first)
		if later {
			s.skips = 0
			s.binding = false
		}
		if s.isPublished() || (s.name != name && (!later || (s.kind == stepKindSignal && s.error == ""))) {
			kept = append(kept, s)
		}
	}
	t.waits = slices.DeleteFunc(slices.Clone(t.waits), func(w *wait) bool {
		return w.name == name || (first >= 0 && t.startedAfterSeeing(handlerAction{wait: w, fence: w.fence}, first))
	})
	t.steps = kept
	t.round++
}

// retrySteps drops failures from a retried task's history, so that those steps run again. From
// feature level 4 on, it drops only the failures that the handler has not handled, and a failed
// child task is resumed instead of being created again (S25).
func (m *Machine) retrySteps(t *Task) {
	var kept []step
	waits := slices.Clone(t.waits)
	for i, s := range t.steps {
		child := m.tasks[s.task]
		switch {
		case m.level < 4 && s.error != "":
		case (s.kind == stepKindFailedTry || s.kind == stepKindRetryDelay) && (t.hasUnhandledFailure(s.name) || (m.level >= 8 && t.blocksCompensation(s.name))):
		case s.kind == stepKindSignal && s.error != "" && !t.wasHandled(i):
		case s.kind == stepKindCall && s.error != "" && s.fence == 0 && child != nil && !t.wasHandled(i):
			if s.wait == nil {
				s.wait = &wait{stepKey: s.stepKey, since: s.at, task: s.task}
			}
			waits = append(waits, s.wait)
		default:
			kept = append(kept, s)
		}
	}
	t.steps, t.waits = renumberSignals(kept), waits
	if len(waits) > 0 && m.level < 5 {
		m.pendingActions = append(m.pendingActions, pendingAction{"resume", t.ID})
	}
	t.republishOnReplay(func(s step) bool { return s.fence != 0 || s.wait != nil })
	for _, w := range waits {
		t.inheritFanOutLimit(w)
	}
}

// renumberSignals numbers the signals of each name from 0. It changes steps in place, and returns
// it.
func renumberSignals(steps []step) []step {
	count := make(map[string]uint32)
	for i, s := range steps {
		if s.kind == stepKindSignal {
			steps[i].index = count[s.name]
			count[s.name]++
		}
	}
	return steps
}

// resumeChildren collects the results of a retried task's children, or retries them. A child that
// is still stopping is handled once it has stopped.
func (m *Machine) resumeChildren(caller *Task) {
	m.touch(caller)
	before := m.fireTimersBeforeStep(caller)
	var finished, toRetry []*wait
	for _, w := range caller.calls() {
		t := m.tasks[w.task]
		w.resume = t != nil && t.State == Stopping && t.Stop == "cancelled"
		switch {
		case t != nil && !t.Terminal():
		case t == nil || t.State == Succeeded || m.retryOutcome(t) == "FORGOTTEN":
			finished = append(finished, w)
		default:
			toRetry = append(toRetry, w)
		}
	}
	for _, w := range finished {
		m.deliverChildResult(caller, w)
	}
	m.wakeIfNeeded(caller, before)
	for _, w := range toRetry {
		t := m.tasks[w.task]
		if !caller.exceedsGroupLimit(w) {
			m.retryTask(t, false)
			continue
		}
		m.startGeneration(t)
		t.State, t.heldBack = Scheduled, true
	}
}

// restart starts a workflow again from the top, at the back of its queue. It keeps the signals that
// the handler has not received, and the published values and answers.
func (m *Machine) restart(t *Task, i *fsmpb.Failure) {
	c := i.GetRestart()
	steps := []step{{kind: stepKindRestart, result: string(c.GetPayload()), blob: c.GetPayloadBlob(), fence: t.Fence, at: m.now}}
	for _, s := range withoutSupersededValues(t.steps) {
		received := slices.ContainsFunc(c.GetReceived(), func(r *fsmpb.Amount) bool { return r.GetName() == s.name && uint64(s.index) < r.GetAmount() })
		pending := s.kind == stepKindSignal && s.error == "" && !received
		s.wait = nil
		if s.isPublished() || pending {
			steps = append(steps, s)
		} else if s.requestID != "" && s.kind == stepKindSignal {
			t.received = append(slices.Clip(t.received), [2]string{s.name, s.requestID})
		}
	}
	for _, w := range t.calls() {
		m.abandonChild(w.task)
	}
	m.endAttempt(t, "parked", "fail", i.GetDigest())
	t.steps = renumberSignals(steps)
	t.waits = nil
	t.Saga, t.CutOff = "", false
	t.Result = nil
	t.ResultBlob = ""
	t.Error = ""
	t.round++
	m.recordProgress(t)
	m.requeueAt(t, m.now)
}
