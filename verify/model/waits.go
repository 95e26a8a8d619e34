package model

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// wait is a timer, signal or child task for which a handler waits.
type wait struct {
	stepKey
	since, until int64 // until is 0 if the wait has no timeout
	task         uint64

	// The remaining fields are used from feature level 4 on.
	fence uint64 // the attempt that opened the wait
	group string
	limit int
	// resume is set if the child task must be resumed once it has stopped, because it was still
	// stopping when its parent was retried.
	resume bool
}

// pendingAction is an action on a task that runs after the current command.
type pendingAction struct {
	// verb is "cancel", "release" or "resume". From feature level 5 on it may also be "review",
	// which calls reconcileChild.
	verb string
	task uint64
}

func (t *Task) calls() []*wait {
	calls := slices.DeleteFunc(slices.Clone(t.waits), func(w *wait) bool { return w.kind != stepKindCall })
	slices.SortFunc(calls, func(a, b *wait) int { return cmp.Compare(a.task, b.task) })
	return calls
}

func (t *Task) timersAndSignals() []*wait {
	return slices.DeleteFunc(slices.Clone(t.waits), func(w *wait) bool { return w.kind == stepKindCall })
}

func (t *Task) callsInGroup(name string) []*wait {
	return slices.DeleteFunc(t.calls(), func(w *wait) bool { return w.group != name })
}

func (t *Task) findWait(l stepKey) *wait {
	if i := slices.IndexFunc(t.waits, func(w *wait) bool { return w.stepKey == l }); i >= 0 {
		return t.waits[i]
	}
	return nil
}

// matchesWaitFilter reports whether a search for suspended tasks that wait for name finds t. The
// search covers all the timers and signals that t waits for, but only its first 16 child tasks.
func (t *Task) matchesWaitFilter(name string) bool {
	calls := t.calls()
	return t.suspended && slices.ContainsFunc(append(t.timersAndSignals(), calls[:min(len(calls), 16)]...), func(w *wait) bool { return w.name == name })
}

// firstTimer returns the wait with the earliest timeout, or nil if no wait has one.
func (t *Task) firstTimer() (first *wait) {
	for _, w := range t.waits {
		if w.until != 0 && (first == nil || w.until < first.until) {
			first = w
		}
	}
	return first
}

// closeWait removes a timer, signal or child task from those that a task waits for. If the child is
// part of a fan-out with a concurrency limit, the fan-out's next child may run. Below feature level
// 5, closeWait releases that child. At higher levels, rebalanceFanOuts does.
func (m *Machine) closeWait(t *Task, w *wait) {
	t.waits = slices.DeleteFunc(slices.Clone(t.waits), func(o *wait) bool { return o == w })
	if rest := t.callsInGroup(w.group); w.limit > 0 && len(rest) >= w.limit && m.level < 5 {
		m.pendingActions = append(m.pendingActions, pendingAction{"release", rest[w.limit-1].task})
	}
}

// deliver adds a step that arrives from outside the handler, and closes the wait for it.
func (m *Machine) deliver(t *Task, s step) {
	m.touch(t)
	w := t.findWait(s.stepKey)
	if w != nil {
		m.closeWait(t, w)
	}
	s.at = m.now
	if m.level >= 4 {
		s.fenceAtArrival, s.wait = m.lastFence, w
	}
	t.steps = append(slices.Clip(t.steps), s)
}

// fireTimers closes the waits whose timeout has passed.
func (m *Machine) fireTimers(t *Task) {
	for w := t.firstTimer(); w != nil && w.until <= m.now; w = t.firstTimer() {
		s := step{stepKey: w.stepKey}
		if w.kind == stepKindSignal {
			s.error = "not in time"
		}
		m.deliver(t, s)
	}
}

// NextTimer returns when the first timer of a suspended task fires, or 0 if it has none.
func (t *Task) NextTimer() int64 {
	if w := t.firstTimer(); w != nil && t.suspended {
		return w.until
	}
	return 0
}

// DeferralBackoffEnd returns until when a suspended task backs off before it waits for capacity
// again, or 0 if it is not backing off.
func (t *Task) DeferralBackoffEnd() int64 {
	if t.suspended && t.deferral != nil {
		return t.deferral.notBefore
	}
	return 0
}

// fireTimersBeforeStep fires a task's expired timers, and returns the number of steps that it had
// before. It must be called before a signal or a child task's result is delivered, because from
// feature level 4 on, expired timers come first in the history.
func (m *Machine) fireTimersBeforeStep(t *Task) int {
	before := len(t.steps)
	if m.level >= 4 {
		m.fireTimers(t)
	}
	return before
}

// wakeIfNeeded wakes a suspended task, at its previous position in the queue, if the steps in
// t.steps[from:] require that. It also handles the timer that runs the task again in case its
// worker has lost the suspended handler.
func (m *Machine) wakeIfNeeded(t *Task, from int) {
	if t.suspended && m.needsWakeup(t, t.steps[from:]) {
		m.wakePreferringLastWorker(t)
	} else if t.suspended && t.handler.replayAt != 0 && t.handler.replayAt <= m.now {
		if m.now < t.handler.replayLimit && m.sessions[t.handler.session] != nil {
			m.postponeReplay(t)
			return
		}
		t.handler.droppedFence = t.handler.fence
		m.wakeWithoutEvent(t)
	}
}

// needsWakeup reports whether a suspended handler must run because of new steps. Child tasks that
// were started as a group wake it only when all of them have finished. While it waits for more than
// 64 child tasks, a successful child only schedules a delayed wakeup.
func (m *Machine) needsWakeup(t *Task, newSteps []step) (wake bool) {
	if slices.ContainsFunc(t.calls(), t.precedesCancellation) {
		return false
	}
	for _, s := range newSteps {
		switch {
		case s.wait == nil || s.fence != 0:
		case s.wait.group != "":
			wake = wake || len(t.callsInGroup(s.wait.group)) == 0
		case s.kind == stepKindCall && s.error == "" && len(t.calls()) > 64:
			if _, isKept := t.keptAttempt(); isKept && !t.handler.reserved {
				t.wakeAt = earliest(t.wakeAt, m.now+int64(len(t.calls()))*second/10_000)
			}
			t.wakeAt = cmp.Or(t.wakeAt, m.now+int64(len(t.steps)+len(t.waits))*second/10_000)
		default:
			wake = true
		}
	}
	return wake || (len(t.waits) == 0 && t.deferral == nil) || (t.wakeAt != 0 && t.wakeAt <= m.now)
}

// openedWait is a wait that was just opened, together with its request.
type openedWait struct {
	*wait
	spec *fsmpb.Park
}

// openWaits opens the requested waits that are new. alreadyRecorded reports whether the history
// already has the step of a requested wait.
func (m *Machine) openWaits(t *Task, fence uint64, requested []*fsmpb.Park, omitted *fsmpb.Deferral) (opened []openedWait, alreadyRecorded bool) {
	added := make(queueLoads)
	before := t.deferral
	origin := wait{fence: fence, since: m.now}
	if before != nil && before.callsChecksum == t.missingCallsChecksum(requested, omitted) {
		origin = before.firstRequest
	}
	full, reason := make(map[string]bool), omitted
	for _, p := range requested {
		if m.isSagaWait(p) {
			continue
		}
		l := stepKey{p.GetKind(), p.GetIndex(), p.GetName()}
		alreadyRecorded = alreadyRecorded || t.findStep(l) != nil
		if t.findStep(l) != nil || t.findWait(l) != nil {
			continue
		}
		if s := p.GetCall(); s != nil && m.level >= 5 && (t.isDeferredBy(fence) || full[s.GetQueue()] || !m.mayStartChild(t, s, added)) {
			full[s.GetQueue()] = true
			if reason == omitted {
				reason = &fsmpb.Deferral{Queue: s.GetQueue(), Bytes: int64(specLoad(s).bytes)}
			}
			continue
		}
		w := &wait{stepKey: l, since: m.now}
		if l.kind == stepKindCall {
			m.lastTask++
			w.task = m.lastTask
		} else if p.GetPatience() > 0 || l.kind != stepKindSignal {
			w.until = m.now + p.GetPatience()
		}
		if m.level >= 4 {
			w.fence = fence
			w.group = p.GetGroup()
			w.limit = int(p.GetLimit())
			t.Failures = 0
		}
		if m.level >= 5 && l.kind == stepKindCall {
			w.fence, w.since = origin.fence, origin.since
		}
		m.touch(t)
		t.waits = append(slices.Clip(t.waits), w)
		opened = append(opened, openedWait{w, p})
		t.inheritFanOutLimit(w)
	}
	m.deferCalls(t, fence, reason)
	if t.deferral != before {
		t.deferral.callsChecksum = t.missingCallsChecksum(requested, omitted)
		t.deferral.firstRequest = origin
	}
	for _, b := range opened {
		if m.level >= 5 && b.group != "" {
			first := t.callsInGroup(b.group)[0]
			for _, s := range t.steps {
				if s.wait != nil && s.wait.group == b.group && s.task < first.task {
					first = s.wait
				}
			}
			b.limit = first.limit
			// Some child tasks were deferred, but all the children of a group count as started
			// together with the first.
			if t.deferral != nil {
				b.fence, b.since = first.fence, first.since
			}
			t.inheritFanOutLimit(b.wait)
		}
	}
	return opened, alreadyRecorded
}

// inheritFanOutLimit applies to a wait for a child task that is part of a fan-out (a group). It
// gives w the concurrency limit of the group's oldest child that the task still waits for.
func (t *Task) inheritFanOutLimit(w *wait) {
	if w.kind == stepKindCall && w.group != "" {
		w.limit = t.callsInGroup(w.group)[0].limit
	}
}

// exceedsGroupLimit reports whether a call must wait for earlier calls of its group.
func (t *Task) exceedsGroupLimit(w *wait) bool {
	return w.limit > 0 && slices.Index(t.callsInGroup(w.group), w) >= w.limit
}

// submitChildren creates the child tasks for a workflow's new waits. From feature level 4 on, the
// children belong to the worker's token, and inherit the parent's priority and labels.
func (m *Machine) submitChildren(caller *Task, newWaits []openedWait) {
	held := make(map[uint64]bool)
	for _, b := range newWaits {
		held[b.task] = caller.exceedsGroupLimit(b.wait)
	}
	for _, b := range newWaits {
		if b.task == 0 {
			continue
		}
		s := proto.CloneOf(b.spec.GetCall())
		s.RequestId = ""
		s.UniqueKey = ""
		s.UniqueUntilStart = false
		s.After = nil
		s.AfterItems = nil
		if m.level >= 4 && !b.spec.GetNoInherit() {
			if s.Priority == nil && caller.Priority != 0 {
				s.Priority = new(caller.Priority)
			}
			for _, l := range caller.labels {
				if !slices.ContainsFunc(s.Labels, func(own *fsmpb.Label) bool { return own.GetKey() == l.GetKey() }) {
					s.Labels = append(s.Labels, l)
				}
			}
		}
		t := m.addTaskWithID(b.task, s, m.now)
		t.Follows, t.Maker = caller.ID, caller.Maker
		if m.level >= 4 {
			t.Maker, t.isChild = m.caller.number(), true
			t.nested = t.Key == caller.Key && t.Queue == caller.Queue
		}
		if m.level >= 5 {
			t.depth = caller.nestingDepth() + 1
			t.fanOut = b.group
			t.fanOutLimit = b.limit
			t.cancelSignal = b.spec.GetCancelSignal()
			held[t.ID] = m.mustWaitInFanOut(t)
			m.updateNesting(t)
		}
		t.heldBack = held[t.ID]
		if t.heldBack {
			t.State = Scheduled
		}
		m.activate(t)
	}
	m.throttleAfterCalls(caller, newWaits)
}

// suspend ends an attempt whose handler waits. The task keeps its position in the queue.
func (m *Machine) suspend(t *Task, digest uint64, c *fsmpb.Suspend) {
	m.touch(t)
	if !m.hasStepCapacity(t, 0) {
		m.failAttemptAs(t, "fail", &fsmpb.Failure{Digest: digest, Error: "it has recorded as many steps, or bytes of them, as a task may", Permanent: true})
		return
	}
	fence := t.Fence
	if c.GetKeep() > 0 {
		t.handler.fence = fence
		t.handler.session = t.Session
		t.wakeAt = m.now + c.GetKeep()
	}
	if c.GetHandler() != nil {
		m.recordSuspendedHandler(t, c.GetHandler())
	}
	m.endAttempt(t, "parked", "fail", digest)
	t.clearAttempt()
	t.Result = nil
	t.ResultBlob = ""
	t.Error = ""
	t.Reason = ""
	m.noteSaga(t, c.GetStart(), c.GetCancel())
	calls := len(t.calls())
	kept := m.keepChildren(t, c.GetCancel())
	for _, p := range c.GetCancel() {
		w := t.findWait(stepKey{p.GetKind(), p.GetIndex(), p.GetName()})
		if p.GetLetFinish() && slices.Contains(kept, w) {
			continue
		}
		if w != nil && w.kind == stepKindCall {
			t.steps = append(slices.Clip(t.steps), step{stepKey: w.stepKey, error: "CANCELLED: caller", fence: fence, task: w.task, at: m.now, wait: w})
			m.abandonChild(w.task)
		}
		if w != nil {
			m.closeWait(t, w)
		}
	}
	cancelledCalls := len(t.calls()) < calls
	madeProgress := t.isDeferredBy(fence) && slices.ContainsFunc(t.steps, func(s step) bool { return s.fence == fence && s.kind != stepKindValue })
	newWaits, wakeNow := m.openWaits(t, fence, c.GetStart(), c.GetDeferral())
	if !t.isDeferredBy(fence) {
		t.deferral = nil
	}
	wakeNow = wakeNow || madeProgress || (cancelledCalls && t.deferral != nil) || m.isExemptFromDeferral(t)
	if !t.onlyCompensates() {
		t.CutOff = t.CutOff && slices.ContainsFunc(t.waits, func(w *wait) bool { return w.kind == stepKindRetryDelay })
	}
	if m.level >= 4 {
		if len(newWaits) > 0 {
			m.recordProgress(t)
		}
		m.fireTimers(t)
		wakeNow = m.needsWakeup(t, slices.DeleteFunc(slices.Clone(t.steps), func(s step) bool { return s.fenceAtArrival < fence })) || wakeNow
	}
	t.State, t.suspended = Scheduled, true
	if len(kept) > 0 {
		t.handler, t.wakeAt = suspendedHandler{}, 0
		wakeNow = false
	}
	if delay := m.delayForCancelledChildren(t, fence); delay > 0 {
		t.suspended, t.wakeAt, t.handler.replayAt = false, 0, 0
		t.Eligible = m.now + delay
	} else if wakeNow {
		m.wakePreferringLastWorker(t)
	} else if t.handler.fence == fence && t.handler.resumableFence == fence {
		m.wakeWithoutEvent(t)
	}
	m.submitChildren(t, newWaits)
}

// notifyParent reports a finished child to its parent, if that is unfinished and waits for the
// child.
func (m *Machine) notifyParent(t *Task) {
	caller := m.tasks[t.Follows]
	if caller == nil || caller.Terminal() {
		return
	}
	m.endDelayForCancelledChild(t)
	for _, w := range caller.calls() {
		undone := t.State == Cancelled && (caller.Attempts == 0 || m.pendingReconciles[t.ID] != 0)
		if w.task == t.ID && m.level >= 5 && (w.resume || undone) {
			m.scheduleReconcile(t.ID, caller.ID)
		} else if w.task == t.ID && w.resume {
			m.pendingActions = append(m.pendingActions, pendingAction{"resume", caller.ID})
		} else if w.task == t.ID {
			before := m.fireTimersBeforeStep(caller)
			m.deliverChildResult(caller, w)
			m.wakeIfNeeded(caller, before)
		}
	}
}

// deliverChildResult closes a call with the outcome of its child task.
func (m *Machine) deliverChildResult(caller *Task, w *wait) {
	s := step{stepKey: w.stepKey, task: w.task}
	switch t := m.tasks[w.task]; {
	case t == nil:
		s.error = "CANCELLED: its record was removed"
	case t.State == Cancelled && t.isCutOffChild():
		s.error = "CANCELLED: its work was cut off"
	case m.leavesWorkBehind(t):
		s.error = "CANCELLED: its steps were not undone"
	case t.State != Succeeded:
		s.error = t.State + ": " + cmp.Or(t.Error, t.Reason)
	case m.level >= 4 && m.hasStepCapacity(caller, len(t.Result)), caller.stepBytes()+len(t.Result) <= 1<<20:
		s.result, s.blob = string(t.Result), t.ResultBlob
		s.childOwnsBlob = s.blob != "" && m.level < 6
	default:
		s.error = "its result is too large for the steps of one task"
	}
	m.deliver(caller, s)
}

// runPendingActions runs the actions that the command has scheduled for children and their parents,
// including those that the actions schedule in turn.
func (m *Machine) runPendingActions() {
	for len(m.pendingActions) > 0 {
		c := m.pendingActions[0]
		m.pendingActions = m.pendingActions[1:]
		switch t := m.tasks[c.task]; {
		case c.verb == "review spared":
			if t != nil && t.Spared && !t.Terminal() && !t.isCancelling() { // a retry since then has cleared Spared
				m.pendingReconciles[t.ID] = 0
				m.pendingActions = slices.Insert(m.pendingActions, 0, pendingAction{"review", t.ID})
			}
		case c.verb == "review":
			if m.reconcilesLeft > 0 {
				m.reconcileChild(c.task)
			}
		case t == nil || t.Terminal() || t.Stop == "cancelled":
		case c.verb == "cancel":
			m.cancelOne(t.ID, "caller")
		case c.verb == "resume":
			m.resumeChildren(t)
		case t.heldBack:
			m.touch(t)
			t.heldBack = false
			if t.Eligible <= m.now {
				t.Eligible = m.now
				m.makeReady(t)
			}
		}
	}
}
