package model

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func (m *Machine) assign(c *fsmpb.Assign) Result {
	s := m.sessions[c.GetSession()]
	if s == nil {
		return Result{Outcome: "NO_SESSION"}
	}
	m.cancelReached()
	return Result{Outcome: "ACCEPTED", Got: append(m.startTarget(s), m.startTasks(s, int(c.GetN()))...)}
}

// startTasks assigns up to n tasks to a session: each time the first of all that may start there
// (S9). A task that was lost with several workers only runs alone: a session that holds nothing
// takes it. One of the busy sessions gets nothing more until it is empty; the others continue with
// the next tasks.
func (m *Machine) startTasks(s *session, n int) []Grant {
	var got []Grant
	for first := true; len(got) < n; first = false {
		held := m.holding(s)
		busy := m.stuckSlots(s) // a target takes no slot
		for _, t := range held {
			if t.Of == 0 {
				busy++
			}
		}
		if s.draining || m.workers[s.worker].Drained || busy >= s.slots || slices.ContainsFunc(held, func(t *Task) bool { return t.Alone }) {
			break
		}
		if first {
			m.wakePromised(s, min(n, s.slots-busy))
		}
		solo := m.first(s, func(t *Task) bool { return t.Crashes >= soloAfter })
		beside := m.beside(s)
		t := m.first(s, beside)
		if len(held) == 0 || solo == nil {
			s.clearing = false
		}
		if s.clearing {
			break
		}
		if solo != nil && m.level >= 4 {
			solo = m.soloInTurn(s, beside)
		}
		switch {
		case solo == nil || (t != nil && m.startsBefore(s, t, solo)):
		case len(held) == 0:
			t = solo
		case !m.alreadyClearing(solo.Queue):
			s.clearing = true
			return got
		}
		if t == nil {
			break
		}
		if !m.mayContinueIf(t.ID, Change.startedOrExpired) {
			break
		}
		if by := t.unstartedBy(); by != 0 && by <= m.now { // due, only not yet ticked
			m.expire(t)
			continue
		}
		if t.child && slices.ContainsFunc(append([]*Task{t}, m.above(t)...), func(o *Task) bool { return o.child && m.review(o.ID) }) {
			continue
		}
		m.chargeStart(s, t, beside)
		m.takeTurn(s, t, beside)
		m.checkReserved(s, t)
		m.startAttempt(s, t)
		m.paceAfterStart(t)
		if t.ID == s.roomFor {
			s.stopMakingRoom()
		}
		got = append(got, Grant{t.ID, t.Fence})
	}
	return got
}

// soloInTurn returns the first of the tasks that must run alone and that nothing in their queue precedes.
func (m *Machine) soloInTurn(s *session, beside func(*Task) bool) (best *Task) {
	for _, q := range s.queues {
		solo := m.first(s, func(t *Task) bool { return t.Queue == q.GetQueue() && t.Crashes >= soloAfter })
		other := m.first(s, func(t *Task) bool { return t.Queue == q.GetQueue() && beside(t) })
		if solo != nil && (other == nil || m.before(solo, other)) && (best == nil || m.startsBefore(s, solo, best)) {
			best = solo
		}
	}
	return best
}

// first returns the next task for a session among those that match: the first of each lane, of
// these the first of each queue, and of these the one that comes first.
func (m *Machine) first(s *session, match func(*Task) bool) *Task {
	return m.firstOf(s, match, func(t *Task, running usage) bool { return m.fits(s, t, running) })
}

// firstOf is first for other conditions than those of a start right now.
func (m *Machine) firstOf(s *session, match func(*Task) bool, fits func(*Task, usage) bool) (best *Task) {
	heads := make(map[lane]*Task)
	running, firstOfKey := m.usage(), m.firstTasks()
	for _, t := range m.live {
		if t.State != Ready || t.Of != 0 || !match(t) || m.awaitsCancel(t.ID) || m.waitsBehind(t, firstOfKey) {
			continue
		}
		in := m.laneOf(t)
		if head := heads[in]; (head == nil || m.follows(head, t)) && fits(t, running) {
			heads[in] = t
		}
	}
	firsts := make(map[string]*Task)
	for _, t := range heads {
		if o := firsts[t.Queue]; o == nil || m.before(t, o) {
			firsts[t.Queue] = t
		}
	}
	for _, q := range s.queues {
		if t := firsts[q.GetQueue()]; t != nil && (best == nil || m.startsBefore(s, t, best)) {
			best = t
		}
	}
	return best
}

// follows reports whether b comes after a in their lane.
func (m *Machine) follows(b, a *Task) bool {
	if m.queues[a.Queue].set.GetShare() {
		return byPlace(a, b) < 0
	}
	return m.before(a, b)
}

// before is the order of a queue: by priority, then by place, then by id. With ageing, a step of
// priority is worth a time of waiting: a task that is older by that time, or more, comes first.
// Where keys take turns, these come in place of the tasks' places.
func (m *Machine) before(a, b *Task) bool {
	if m.queues[a.Queue].set.GetShare() {
		return cmp.Or(cmp.Compare(b.Priority, a.Priority), m.keyTurn(a).compare(m.keyTurn(b)), byID(a, b)) < 0
	}
	if step := m.queues[a.Queue].set.GetAgeing(); step > 0 && a.Priority != b.Priority {
		ahead := int64(a.Priority-b.Priority)*step + b.Eligible - a.Eligible
		return ahead > 0 || ahead == 0 && a.Eligible < b.Eligible
	}
	return cmp.Or(cmp.Compare(b.Priority, a.Priority), byPlace(a, b)) < 0
}

func byPlace(a, b *Task) int { return cmp.Or(cmp.Compare(a.Eligible, b.Eligible), byID(a, b)) }

// startsBefore is the order over a session's queues: by their shares if their weights differ, else
// by priority, raised by one for each whole step of waiting, then by place.
func (m *Machine) startsBefore(s *session, a, b *Task) bool {
	switch {
	case a.Queue == b.Queue:
		return m.before(a, b)
	case s.shares.turn != nil:
		return s.shares.sooner(s.queues, a.Queue, b.Queue)
	}
	return cmp.Or(cmp.Compare(m.agedPriority(b), m.agedPriority(a)), byPlace(a, b)) < 0
}

// agedPriority is a task's priority, raised by waiting.
func (m *Machine) agedPriority(t *Task) int64 {
	if step := m.queues[t.Queue].set.GetAgeing(); step > 0 {
		return int64(t.Priority) + (m.now-t.Eligible)/step
	}
	return int64(t.Priority)
}

// alreadyClearing reports whether some session that serves the queue gets no tasks until a task
// can run alone in it.
func (m *Machine) alreadyClearing(queue string) bool {
	for _, s := range m.sessions {
		if s.clearing && s.serves(queue) {
			return true
		}
	}
	return false
}

func (s *session) serves(queue string) bool {
	return slices.ContainsFunc(s.queues, func(q *fsmpb.QueueWeight) bool { return q.GetQueue() == queue })
}

// fits reports whether queue, labels and limits let a session start a ready task, as soon as there is
// enough of what it needs.
func (m *Machine) fits(s *session, t *Task, running usage) bool {
	q := m.queues[t.Queue]
	if !s.serves(t.Queue) || q.paused || m.overfed[q.name] != nil || m.waitsForRoom(t) || m.shuns(t, s) {
		return false
	}
	return s.has(t.Require) && m.usable(s).cover(t.needs) && s.can.runs(t) && running.room(m, q, t.Key) &&
		m.token(q, false) && m.keyToken(q, t.Key, false) && (t.ID == s.roomFor && t.Crashes < soloAfter || !m.lastStartKept(s, q, running))
}

// startAttempt begins an attempt under the next fence (S6). An older fence that could still be
// redeemed expires.
func (m *Machine) startAttempt(s *session, t *Task) {
	m.checkStart(s, t)
	m.touch(t)
	m.checkOverlap(t)
	m.giveGPUs(s, t)
	if t.Of == 0 {
		m.token(m.queues[t.Queue], true)
		m.keyToken(m.queues[t.Queue], t.Key, true)
	}
	m.lastFence++
	t.clearAttempt()
	t.State, t.Fence, t.Session, t.Worker, t.Boot = Running, m.lastFence, s.id, s.worker, s.boot
	t.Started, t.Deadline = m.now, m.now+t.Timeout
	if t.Of != 0 {
		t.Deadline = min(t.Deadline, t.Until)
	}
	t.Deadline = sooner(t.Deadline, t.LimitAt)
	t.Alone = t.Crashes >= soloAfter && t.Of == 0 // a target has no other worker to go to
	t.SelfFence = m.queues[t.Queue].set.GetSelfFence()
	t.Attempts++
	t.started = true
	if m.level >= 5 && t.Attempts == 1 { // only a retried task has calls by now
		for _, w := range t.calls() {
			m.toReview(w.task, t.ID)
		}
	}
}
