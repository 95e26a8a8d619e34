package model

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// wait is something that a handler has begun to wait for.
type wait struct {
	stepKey
	since, until int64 // until 0: no end
	task         uint64

	// From level 4 on.
	fence  uint64 // of the attempt that began it
	group  string
	limit  int
	resume bool // the called task was stopping when its caller was retried
}

// pendingAction is something that is done to a task after the command.
type pendingAction struct {
	verb string // cancel, release or resume; from level 5 on review
	task uint64
}

func (t *Task) calls() []*wait {
	calls := slices.DeleteFunc(slices.Clone(t.waits), func(w *wait) bool { return w.kind != stepCall })
	slices.SortFunc(calls, func(a, b *wait) int { return cmp.Compare(a.task, b.task) })
	return calls
}

func (t *Task) timersAndSignals() []*wait {
	return slices.DeleteFunc(slices.Clone(t.waits), func(w *wait) bool { return w.kind == stepCall })
}

func (t *Task) groupCalls(name string) []*wait {
	return slices.DeleteFunc(t.calls(), func(w *wait) bool { return w.group != name })
}

func (t *Task) findWait(l stepKey) *wait {
	if i := slices.IndexFunc(t.waits, func(w *wait) bool { return w.stepKey == l }); i >= 0 {
		return t.waits[i]
	}
	return nil
}

// matchesWaitFilter reports whether a search for what tasks wait for finds t: by its first 16 calls at most.
func (t *Task) matchesWaitFilter(name string) bool {
	calls := t.calls()
	return t.suspended && slices.ContainsFunc(append(t.timersAndSignals(), calls[:min(len(calls), 16)]...), func(w *wait) bool { return w.name == name })
}

// firstTimer returns the wait that ends first by itself, nil if none does.
func (t *Task) firstTimer() (first *wait) {
	for _, w := range t.waits {
		if w.until != 0 && (first == nil || w.until < first.until) {
			first = w
		}
	}
	return first
}

// closeWait closes a wait, and lets the next call of its group run.
func (m *Machine) closeWait(t *Task, w *wait) {
	t.waits = slices.DeleteFunc(slices.Clone(t.waits), func(o *wait) bool { return o == w })
	if rest := t.groupCalls(w.group); w.limit > 0 && len(rest) >= w.limit && m.level < 5 {
		m.pendingActions = append(m.pendingActions, pendingAction{"release", rest[w.limit-1].task})
	}
}

// deliver adds a step from outside.
func (m *Machine) deliver(t *Task, s step) {
	m.touch(t)
	w := t.findWait(s.stepKey)
	if w != nil {
		m.closeWait(t, w)
	}
	if s.at = m.now; m.level >= 4 {
		s.fenceAtArrival, s.wait = m.lastFence, w
	}
	t.steps = append(slices.Clip(t.steps), s)
}

// fireTimers ends the waits whose time has passed.
func (m *Machine) fireTimers(t *Task) {
	for w := t.firstTimer(); w != nil && w.until <= m.now; w = t.firstTimer() {
		s := step{stepKey: w.stepKey}
		if w.kind == stepSignal {
			s.error = "not in time"
		}
		m.deliver(t, s)
	}
}

// NextTimer returns when the first timer of a parked task ends; 0: it has none.
func (t *Task) NextTimer() int64 {
	if w := t.firstTimer(); w != nil && t.suspended {
		return w.until
	}
	return 0
}

// fireTimersBeforeStep comes before a step from outside: from level 4 on, times that have passed come first. It
// returns how many steps there were.
func (m *Machine) fireTimersBeforeStep(t *Task) int {
	before := len(t.steps)
	if m.level >= 4 {
		m.fireTimers(t)
	}
	return before
}

// wakeIfNeeded makes a parked task ready, in its old place, if the steps from a position on matter to it.
func (m *Machine) wakeIfNeeded(t *Task, from int) {
	if t.suspended && m.needsWakeup(t, t.steps[from:]) {
		m.wakeOrReserve(t)
	} else if t.suspended && t.handler.replayAt != 0 && t.handler.replayAt <= m.now {
		if m.now < t.handler.replayLimit && m.sessions[t.handler.session] != nil {
			m.postponeReplay(t)
			return
		}
		t.handler.droppedFence = t.handler.fence
		m.wakeWithoutEvent(t)
	}
}

// needsWakeup reports whether a handler has to run for these steps. A group wakes it as a whole, and among
// more than 64 calls a success wakes it later.
func (m *Machine) needsWakeup(t *Task, newSteps []step) (wake bool) {
	for _, s := range newSteps {
		switch {
		case s.wait == nil || s.fence != 0:
		case s.wait.group != "":
			wake = wake || len(t.groupCalls(s.wait.group)) == 0
		case s.kind == stepCall && s.error == "" && len(t.calls()) > 64:
			if _, isKept := t.keptAttempt(); isKept && !t.handler.reserved {
				t.wakeAt = earliest(t.wakeAt, m.now+int64(len(t.calls()))*second/10_000)
			}
			t.wakeAt = cmp.Or(t.wakeAt, m.now+int64(len(t.steps)+len(t.waits))*second/10_000)
		default:
			wake = true
		}
	}
	return wake || len(t.waits) == 0 && t.deferral == nil || t.wakeAt != 0 && t.wakeAt <= m.now
}

// newWait is a new wait, with what was asked for.
type newWait struct {
	*wait
	spec *fsmpb.Park
}

// openWaits opens the waits that are new. there: the step of one is recorded already.
func (m *Machine) openWaits(t *Task, fence uint64, requested []*fsmpb.Park, omitted *fsmpb.Deferral) (opened []newWait, alreadyRecorded bool) {
	added, before, origin := make(queueLoads), t.deferral, wait{fence: fence, since: m.now}
	if before != nil && before.callsChecksum == t.missingCallsChecksum(requested, omitted) {
		origin = before.firstRequest
	}
	full, reason := make(map[string]bool), omitted
	for _, p := range requested {
		l := stepKey{p.GetKind(), p.GetIndex(), p.GetName()}
		if alreadyRecorded = alreadyRecorded || t.findStep(l) != nil; t.findStep(l) != nil || t.findWait(l) != nil {
			continue
		}
		if s := p.GetCall(); s != nil && m.level >= 5 && (t.isDeferredBy(fence) || full[s.GetQueue()] || !m.mayStartChild(t, s, added)) {
			if full[s.GetQueue()] = true; reason == omitted {
				reason = &fsmpb.Deferral{Queue: s.GetQueue(), Bytes: int64(specLoad(s).bytes)}
			}
			continue
		}
		w := &wait{stepKey: l, since: m.now}
		if l.kind == stepCall {
			m.lastTask++
			w.task = m.lastTask
		} else if p.GetPatience() > 0 || l.kind != stepSignal {
			w.until = m.now + p.GetPatience()
		}
		if m.level >= 4 {
			w.fence, w.group, w.limit, t.Failures = fence, p.GetGroup(), int(p.GetLimit()), 0
		}
		if m.level >= 5 && l.kind == stepCall {
			w.fence, w.since = origin.fence, origin.since
		}
		m.touch(t)
		t.waits, opened = append(slices.Clip(t.waits), w), append(opened, newWait{w, p})
		t.adoptGroupLimit(w)
	}
	if m.deferCalls(t, fence, reason); t.deferral != before {
		t.deferral.callsChecksum, t.deferral.firstRequest = t.missingCallsChecksum(requested, omitted), origin
	}
	for _, b := range opened {
		if m.level >= 5 && b.group != "" {
			first := t.groupCalls(b.group)[0]
			for _, s := range t.steps {
				if s.wait != nil && s.wait.group == b.group && s.task < first.task {
					first = s.wait
				}
			}
			if b.limit = first.limit; t.deferral != nil { // a group begins as a whole
				b.fence, b.since = first.fence, first.since
			}
			t.adoptGroupLimit(b.wait)
		}
	}
	return opened, alreadyRecorded
}

// adoptGroupLimit gives an open wait the limit of the oldest open call of its group.
func (t *Task) adoptGroupLimit(w *wait) {
	if w.kind == stepCall && w.group != "" {
		w.limit = t.groupCalls(w.group)[0].limit
	}
}

// exceedsGroupLimit reports whether a call has to wait for earlier ones of its group.
func (t *Task) exceedsGroupLimit(w *wait) bool {
	return w.limit > 0 && slices.Index(t.groupCalls(w.group), w) >= w.limit
}

// submitChildren creates the tasks of new calls. From level 4 on they belong to the worker, and take the
// caller's priority and labels.
func (m *Machine) submitChildren(caller *Task, newWaits []newWait) {
	held := make(map[uint64]bool)
	for _, b := range newWaits {
		held[b.task] = caller.exceedsGroupLimit(b.wait)
	}
	for _, b := range newWaits {
		if b.task == 0 {
			continue
		}
		s := proto.CloneOf(b.spec.GetCall())
		s.RequestId, s.UniqueKey, s.UniqueUntilStart, s.After, s.AfterItems = "", "", false, nil, nil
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
		if t.Follows, t.Maker = caller.ID, caller.Maker; m.level >= 4 {
			t.Maker, t.isChild = m.caller.number(), true
			t.nested = t.Key == caller.Key && t.Queue == caller.Queue
		}
		if m.level >= 5 {
			t.depth, t.fanOut, t.fanOutLimit, t.cancelSignal = caller.nestingDepth()+1, b.group, b.limit, b.spec.GetCancelSignal()
			held[t.ID] = m.mustWaitInFanOut(t)
			m.updateNesting(t)
		}
		if t.heldBack = held[t.ID]; t.heldBack {
			t.State = Scheduled
		}
		m.activate(t)
	}
	m.throttleAfterCalls(caller, newWaits)
}

// suspend ends an attempt that waits. Its task keeps its place in the queue.
func (m *Machine) suspend(t *Task, digest uint64, c *fsmpb.Suspend) {
	m.touch(t)
	if !m.hasStepCapacity(t, 0) {
		m.failAttemptAs(t, "fail", &fsmpb.Failure{Digest: digest, Error: "it has recorded as many steps, or bytes of them, as a task may", Permanent: true})
		return
	}
	fence := t.Fence
	if c.GetKeep() > 0 {
		t.handler.fence, t.handler.session, t.wakeAt = fence, t.Session, m.now+c.GetKeep()
	}
	if c.GetHandler() != nil {
		m.recordSuspendedHandler(t, c.GetHandler())
	}
	t.endAttempt(m.now, "parked", "fail", digest)
	t.clearAttempt()
	t.Result, t.ResultBlob, t.Error, t.Reason = nil, "", "", ""
	calls := len(t.calls())
	for _, p := range c.GetCancel() {
		w := t.findWait(stepKey{p.GetKind(), p.GetIndex(), p.GetName()})
		if w != nil && w.kind == stepCall {
			t.steps = append(slices.Clip(t.steps), step{stepKey: w.stepKey, error: "CANCELLED: caller", fence: fence, task: w.task, at: m.now, wait: w})
			m.abandonChild(w.task)
		}
		if w != nil {
			m.closeWait(t, w)
		}
	}
	cancelledCalls := len(t.calls()) < calls
	madeProgress := t.isDeferredBy(fence) && slices.ContainsFunc(t.steps, func(s step) bool { return s.fence == fence && s.kind != stepValue })
	newWaits, wakeNow := m.openWaits(t, fence, c.GetStart(), c.GetDeferral())
	if !t.isDeferredBy(fence) {
		t.deferral = nil
	}
	wakeNow = wakeNow || madeProgress || cancelledCalls && t.deferral != nil || m.isExemptFromDeferral(t)
	if m.level >= 4 {
		if len(newWaits) > 0 {
			m.recordProgress(t)
		}
		m.fireTimers(t)
		wakeNow = m.needsWakeup(t, slices.DeleteFunc(slices.Clone(t.steps), func(s step) bool { return s.fenceAtArrival < fence })) || wakeNow
	}
	if t.State, t.suspended = Scheduled, true; wakeNow {
		m.wakeOrReserve(t)
	} else if t.handler.fence == fence && t.handler.resumableFence == fence {
		m.wakeWithoutEvent(t)
	}
	m.submitChildren(t, newWaits)
}

// notifyParent passes the end of a task on to an unfinished one that waits for it.
func (m *Machine) notifyParent(t *Task) {
	caller := m.tasks[t.Follows]
	if caller == nil || caller.Terminal() {
		return
	}
	for _, w := range caller.calls() {
		undone := t.State == Cancelled && (caller.Attempts == 0 || m.pendingReviews[t.ID] != 0)
		if w.task == t.ID && m.level >= 5 && (w.resume || undone) {
			m.scheduleReview(t.ID, caller.ID)
		} else if w.task == t.ID && w.resume {
			m.pendingActions = append(m.pendingActions, pendingAction{"resume", caller.ID})
		} else if w.task == t.ID {
			before := m.fireTimersBeforeStep(caller)
			m.deliverChildResult(caller, w)
			m.wakeIfNeeded(caller, before)
		}
	}
}

// deliverChildResult ends a call by what has become of its task.
func (m *Machine) deliverChildResult(caller *Task, w *wait) {
	s := step{stepKey: w.stepKey, task: w.task}
	switch t := m.tasks[w.task]; {
	case t == nil:
		s.error = "CANCELLED: its record was removed"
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

// runPendingActions does what the command has left for called tasks and their callers, and so on.
func (m *Machine) runPendingActions() {
	for len(m.pendingActions) > 0 {
		c := m.pendingActions[0]
		m.pendingActions = m.pendingActions[1:]
		switch t := m.tasks[c.task]; {
		case c.verb == "review":
			if m.reviewsLeft > 0 {
				m.reviewChild(c.task)
			}
		case t == nil || t.Terminal() || t.Stop == "cancelled":
		case c.verb == "cancel":
			m.cancelOne(t.ID, "caller")
		case c.verb == "resume":
			m.resumeChildren(t)
		case t.heldBack:
			m.touch(t)
			if t.heldBack = false; t.Eligible <= m.now {
				t.Eligible = m.now
				m.makeReady(t)
			}
		}
	}
}
