package model

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// wait is something that a handler has begun to wait for.
type wait struct {
	label
	since, until int64 // until 0: no end
	task         uint64

	// From level 4 on.
	fence  uint64 // of the attempt that began it
	group  string
	limit  int
	resume bool // the called task was stopping when its caller was retried
}

// chore is something that is done to a task after the command.
type chore struct {
	verb string // cancel, release or resume; from level 5 on review
	task uint64
}

func (t *Task) calls() []*wait {
	calls := slices.DeleteFunc(slices.Clone(t.waits), func(w *wait) bool { return w.kind != aCall })
	slices.SortFunc(calls, func(a, b *wait) int { return cmp.Compare(a.task, b.task) })
	return calls
}

func (t *Task) timersAndSignals() []*wait {
	return slices.DeleteFunc(slices.Clone(t.waits), func(w *wait) bool { return w.kind == aCall })
}

func (t *Task) callsIn(name string) []*wait {
	return slices.DeleteFunc(t.calls(), func(w *wait) bool { return w.group != name })
}

func (t *Task) waitFor(l label) *wait {
	if i := slices.IndexFunc(t.waits, func(w *wait) bool { return w.label == l }); i >= 0 {
		return t.waits[i]
	}
	return nil
}

// foundBy reports whether a search for what tasks wait for finds t: by its first 16 calls at most.
func (t *Task) foundBy(name string) bool {
	calls := t.calls()
	return t.parked && slices.ContainsFunc(append(t.timersAndSignals(), calls[:min(len(calls), 16)]...), func(w *wait) bool { return w.name == name })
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
	if rest := t.callsIn(w.group); w.limit > 0 && len(rest) >= w.limit && m.level < 5 {
		m.later = append(m.later, chore{"release", rest[w.limit-1].task})
	}
}

// deliver adds a step from outside.
func (m *Machine) deliver(t *Task, s step) {
	m.touch(t)
	w := t.waitFor(s.label)
	if w != nil {
		m.closeWait(t, w)
	}
	if s.at = m.now; m.level >= 4 {
		s.newest, s.wait = m.lastFence, w
	}
	t.steps = append(slices.Clip(t.steps), s)
}

// endTimers ends the waits whose time has passed.
func (m *Machine) endTimers(t *Task) {
	for w := t.firstTimer(); w != nil && w.until <= m.now; w = t.firstTimer() {
		s := step{label: w.label}
		if w.kind == aSignal {
			s.error = "not in time"
		}
		m.deliver(t, s)
	}
}

// NextTimer returns when the first timer of a parked task ends; 0: it has none.
func (t *Task) NextTimer() int64 {
	if w := t.firstTimer(); w != nil && t.parked {
		return w.until
	}
	return 0
}

// catchUp comes before a step from outside: from level 4 on, times that have passed come first. It
// returns how many steps there were.
func (m *Machine) catchUp(t *Task) int {
	before := len(t.steps)
	if m.level >= 4 {
		m.endTimers(t)
	}
	return before
}

// wakeFor makes a parked task ready, in its old place, if the steps from a position on matter to it.
func (m *Machine) wakeFor(t *Task, from int) {
	if t.parked && m.matter(t, t.steps[from:]) {
		m.rouse(t)
	} else if t.parked && t.alive.againAt != 0 && t.alive.againAt <= m.now {
		if m.now < t.alive.extra && m.sessions[t.alive.session] != nil {
			m.putOff(t)
			return
		}
		t.alive.gone = t.alive.under
		m.rouseUnasked(t)
	}
}

// matter reports whether a handler has to run for these steps. A group wakes it as a whole, and among
// more than 64 calls a success wakes it later.
func (m *Machine) matter(t *Task, news []step) (now bool) {
	for _, s := range news {
		switch {
		case s.wait == nil || s.fence != 0:
		case s.wait.group != "":
			now = now || len(t.callsIn(s.wait.group)) == 0
		case s.kind == aCall && s.error == "" && len(t.calls()) > 64:
			if _, isAlive := t.aliveIn(); isAlive && !t.alive.promised {
				t.wakeAt = sooner(t.wakeAt, m.now+int64(len(t.calls()))*second/10_000)
			}
			t.wakeAt = cmp.Or(t.wakeAt, m.now+int64(len(t.steps)+len(t.waits))*second/10_000)
		default:
			now = true
		}
	}
	return now || len(t.waits) == 0 && t.deferral == nil || t.wakeAt != 0 && t.wakeAt <= m.now
}

// begun is a new wait, with what was asked for.
type begun struct {
	*wait
	asked *fsmpb.Park
}

// beginWaits opens the waits that are new. there: the step of one is recorded already.
func (m *Machine) beginWaits(t *Task, fence uint64, asked []*fsmpb.Park, leftOut *fsmpb.Deferral) (all []begun, there bool) {
	added, before, origin := make(loads), t.deferral, wait{fence: fence, since: m.now}
	if before != nil && before.calls == t.missingCalls(asked, leftOut) {
		origin = before.first
	}
	full, why := make(map[string]bool), leftOut
	for _, p := range asked {
		l := label{p.GetKind(), p.GetIndex(), p.GetName()}
		if there = there || t.known(l) != nil; t.known(l) != nil || t.waitFor(l) != nil {
			continue
		}
		if s := p.GetCall(); s != nil && m.level >= 5 && (t.defersUnder(fence) || full[s.GetQueue()] || !m.mayCall(t, s, added)) {
			if full[s.GetQueue()] = true; why == leftOut {
				why = &fsmpb.Deferral{Queue: s.GetQueue(), Bytes: int64(loadOf(s).bytes)}
			}
			continue
		}
		w := &wait{label: l, since: m.now}
		if l.kind == aCall {
			m.lastTask++
			w.task = m.lastTask
		} else if p.GetPatience() > 0 || l.kind != aSignal {
			w.until = m.now + p.GetPatience()
		}
		if m.level >= 4 {
			w.fence, w.group, w.limit, t.Failures = fence, p.GetGroup(), int(p.GetLimit()), 0
		}
		if m.level >= 5 && l.kind == aCall {
			w.fence, w.since = origin.fence, origin.since
		}
		m.touch(t)
		t.waits, all = append(slices.Clip(t.waits), w), append(all, begun{w, p})
		t.adoptLimit(w)
	}
	if m.deferCalls(t, fence, why); t.deferral != before {
		t.deferral.calls, t.deferral.first = t.missingCalls(asked, leftOut), origin
	}
	for _, b := range all {
		if m.level >= 5 && b.group != "" {
			first := t.callsIn(b.group)[0]
			for _, s := range t.steps {
				if s.wait != nil && s.wait.group == b.group && s.task < first.task {
					first = s.wait
				}
			}
			if b.limit = first.limit; t.deferral != nil { // a group begins as a whole
				b.fence, b.since = first.fence, first.since
			}
			t.adoptLimit(b.wait)
		}
	}
	return all, there
}

// adoptLimit gives an open wait the limit of the oldest open call of its group.
func (t *Task) adoptLimit(w *wait) {
	if w.kind == aCall && w.group != "" {
		w.limit = t.callsIn(w.group)[0].limit
	}
}

// beyondLimit reports whether a call has to wait for earlier ones of its group.
func (t *Task) beyondLimit(w *wait) bool {
	return w.limit > 0 && slices.Index(t.callsIn(w.group), w) >= w.limit
}

// submitCalled creates the tasks of new calls. From level 4 on they belong to the worker, and take the
// caller's priority and labels.
func (m *Machine) submitCalled(caller *Task, all []begun) {
	held := make(map[uint64]bool)
	for _, b := range all {
		held[b.task] = caller.beyondLimit(b.wait)
	}
	for _, b := range all {
		if b.task == 0 {
			continue
		}
		s := proto.CloneOf(b.asked.GetCall())
		s.RequestId, s.UniqueKey, s.UniqueUntilStart, s.After, s.AfterItems = "", "", false, nil, nil
		if m.level >= 4 && !b.asked.GetNoInherit() {
			if s.Priority == nil && caller.Priority != 0 {
				s.Priority = new(caller.Priority)
			}
			for _, l := range caller.labels {
				if !slices.ContainsFunc(s.Labels, func(own *fsmpb.Label) bool { return own.GetKey() == l.GetKey() }) {
					s.Labels = append(s.Labels, l)
				}
			}
		}
		t := m.enterAs(b.task, s, m.now)
		if t.Follows, t.Maker = caller.ID, caller.Maker; m.level >= 4 {
			t.Maker, t.child = m.caller.number(), true
			t.nested = t.Key == caller.Key && t.Queue == caller.Queue
		}
		if m.level >= 5 {
			t.depth, t.fanOut, t.atOnce, t.farewell = caller.level()+1, b.group, b.limit, b.asked.GetCancelSignal()
			held[t.ID] = m.joinsHeld(t)
			m.findTurn(t)
		}
		if t.heldBack = held[t.ID]; t.heldBack {
			t.State = Scheduled
		}
		m.admit(t)
	}
	m.paceAfterCalls(caller, all)
}

// park ends an attempt that waits. Its task keeps its place in the queue.
func (m *Machine) park(t *Task, digest uint64, c *fsmpb.Suspend) {
	m.touch(t)
	if !m.hasStepRoom(t, 0) {
		m.failedAs(t, "fail", &fsmpb.Failure{Digest: digest, Error: "it has recorded as many steps, or bytes of them, as a task may", Permanent: true})
		return
	}
	fence := t.Fence
	if c.GetKeep() > 0 {
		t.alive.under, t.alive.session, t.wakeAt = fence, t.Session, m.now+c.GetKeep()
	}
	if c.GetHandler() != nil {
		m.leaveHandler(t, c.GetHandler())
	}
	t.endAttempt(m.now, "parked", "fail", digest)
	t.clearAttempt()
	t.Result, t.ResultBlob, t.Error, t.Reason = nil, "", "", ""
	calls := len(t.calls())
	for _, p := range c.GetCancel() {
		w := t.waitFor(label{p.GetKind(), p.GetIndex(), p.GetName()})
		if w != nil && w.kind == aCall {
			t.steps = append(slices.Clip(t.steps), step{label: w.label, error: "CANCELLED: caller", fence: fence, task: w.task, at: m.now, wait: w})
			m.giveUp(w.task)
		}
		if w != nil {
			m.closeWait(t, w)
		}
	}
	gaveUp := len(t.calls()) < calls
	wentOn := t.defersUnder(fence) && slices.ContainsFunc(t.steps, func(s step) bool { return s.fence == fence && s.kind != aValue })
	all, there := m.beginWaits(t, fence, c.GetStart(), c.GetDeferral())
	if !t.defersUnder(fence) {
		t.deferral = nil
	}
	there = there || wentOn || gaveUp && t.deferral != nil || m.needsNoRoom(t)
	if m.level >= 4 {
		if len(all) > 0 {
			m.progress(t)
		}
		m.endTimers(t)
		there = m.matter(t, slices.DeleteFunc(slices.Clone(t.steps), func(s step) bool { return s.newest < fence })) || there
	}
	if t.State, t.parked = Scheduled, true; there {
		m.rouse(t)
	} else if t.alive.under == fence && t.alive.eager == fence {
		m.rouseUnasked(t)
	}
	m.submitCalled(t, all)
}

// tellCaller passes the end of a task on to an unfinished one that waits for it.
func (m *Machine) tellCaller(t *Task) {
	caller := m.tasks[t.Follows]
	if caller == nil || caller.Terminal() {
		return
	}
	for _, w := range caller.calls() {
		undone := t.State == Cancelled && (caller.Attempts == 0 || m.reviews[t.ID] != 0)
		if w.task == t.ID && m.level >= 5 && (w.resume || undone) {
			m.toReview(t.ID, caller.ID)
		} else if w.task == t.ID && w.resume {
			m.later = append(m.later, chore{"resume", caller.ID})
		} else if w.task == t.ID {
			before := m.catchUp(caller)
			m.answerCall(caller, w)
			m.wakeFor(caller, before)
		}
	}
}

// answerCall ends a call by what has become of its task.
func (m *Machine) answerCall(caller *Task, w *wait) {
	s := step{label: w.label, task: w.task}
	switch t := m.tasks[w.task]; {
	case t == nil:
		s.error = "CANCELLED: its record was removed"
	case t.State != Succeeded:
		s.error = t.State + ": " + cmp.Or(t.Error, t.Reason)
	case m.level >= 4 && m.hasStepRoom(caller, len(t.Result)), caller.stepBytes()+len(t.Result) <= 1<<20:
		s.result, s.blob = string(t.Result), t.ResultBlob
		s.lent = s.blob != "" && m.level < 6
	default:
		s.error = "its result is too large for the steps of one task"
	}
	m.deliver(caller, s)
}

// doChores does what the command has left for called tasks and their callers, and so on.
func (m *Machine) doChores() {
	for len(m.later) > 0 {
		c := m.later[0]
		m.later = m.later[1:]
		switch t := m.tasks[c.task]; {
		case c.verb == "review":
			if m.reviewsLeft > 0 {
				m.review(c.task)
			}
		case t == nil || t.Terminal() || t.Stop == "cancelled":
		case c.verb == "cancel":
			m.cancelOne(t.ID, "caller")
		case c.verb == "resume":
			m.resumeCalled(t)
		case t.heldBack:
			m.touch(t)
			if t.heldBack = false; t.Eligible <= m.now {
				t.Eligible = m.now
				m.ready(t)
			}
		}
	}
}
