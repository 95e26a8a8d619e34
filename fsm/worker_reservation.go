package fsm

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/base"
)

// From level 4 on, a session makes room for a large task by reserving itself for that task (S31). A
// reservation lasts until the task has started, regardless of its queue's rate limit and of the
// rotation among the session's queues. While it lasts:
//   - The session starts other tasks that need resources only if they have a higher priority.
//   - Once the task fits, it is the session's next task, and the last start that its queue's limits
//     allow is saved for it.
//
// Tasks with the same labels and needs can use the same freed resources, so the reservation passes
// to the first of them.

// minTimeToFit is the minimum estimate of the time that a session needs to make room.
const minTimeToFit = ClearAfter / 2

// reservation identifies the task that a session makes room for. Its queue is nil if there is none.
type reservation struct {
	taskCandidate
	needs   []Amount
	blocked bool // currently blocked by its concurrency key
}

// currentReservation returns the session's reservation, or the zero value if it has none that is
// still valid.
func (m *Machine) currentReservation(s *sessionState) reservation {
	if s.rec.RoomFor == 0 {
		return reservation{}
	}
	t, ok := m.tasks.Get(s.rec.RoomFor)
	if !ok || t.State != Ready || runsAlone(t) || len(t.Needs()) == 0 || !s.canEverFit(t.Needs()) || !s.hasLabels(t.Extras.Require) {
		return reservation{}
	}
	q := m.queueStates[t.Queue]
	i := slices.IndexFunc(s.rec.Queues, func(served QueueWeight) bool { return served.Queue == t.Queue })
	if i < 0 || q.rec.paused || !s.capabilities.Runs(t.Class()) || q.shouldSkipSession(s, avoidedSessionsOf(t), t.Extras.Require, t.Needs()) {
		return reservation{}
	}
	if p := q.pools[poolKey(t)]; p != nil {
		if first, _ := m.firstInPool(s, q, p); first.ID != 0 {
			return reservation{taskCandidate{q, first, i}, t.Needs(), false}
		}
	}
	// The session stays idle for a blocked key only if it will be the first to see that key become
	// available.
	if key := t.ConcurrencyKey(); key != "" && (q.keyOpensAt(key) > m.now || m.holdsKey(s, t.Queue, key)) {
		return reservation{taskCandidate{q, readyKey(t), i}, t.Needs(), true}
	}
	return reservation{}
}

func (m *Machine) holdsKey(s *sessionState, queue, key string) bool {
	for _, id := range s.held.All() {
		if t, _ := m.tasks.Get(id); t.Queue == queue && t.ConcurrencyKey() == key {
			return true
		}
	}
	return false
}

// newReservation returns the task that the session should start making room for, if any. That is
// the first task that does not fit and has waited for ClearAfter, provided that a later task could
// otherwise take the resources or the start that it is waiting for.
func (m *Machine) newReservation(s *sessionState, heads []queueHead) (r reservation) {
	for i := range heads {
		h := &heads[i]
		large := taskCandidate{h.queue, h.firstTooLarge, h.index}
		if h.firstTooLarge.ID == 0 || m.eligibleSince(h.queue, h.firstTooLarge) > m.now-ClearAfter || !m.startsBefore(s, large, r.taskCandidate) {
			continue
		}
		t, _ := m.tasks.Get(h.firstTooLarge.ID)
		// Under a limit, the large task may never be startable at a moment when a smaller task
		// fits.
		contested := h.queue.limitsStarts() || t.ConcurrencyKey() != ""
		first := true
		for j := range heads {
			if small := (taskCandidate{heads[j].queue, heads[j].firstFitting, heads[j].index}); small.task.ID != 0 {
				contested = true
				first = first && !(s.ordersByPriority(small, large) && m.startsBefore(s, small, large))
			}
		}
		if contested && first && m.fitsSoonerThanElsewhere(s, t) {
			r = reservation{large, t.Needs(), false}
		}
	}
	return r
}

// ordersByPriority reports whether the session orders two tasks by priority and age, rather than by
// the weighted rotation of their queues.
func (s *sessionState) ordersByPriority(a, b taskCandidate) bool {
	return a.queue == b.queue || !s.weighted
}

// fitsSoonerThanElsewhere reports whether no other session is reserved for t, or s is likely to have room
// much sooner than those that are: twice as soon if there is one, four times as soon if there are
// two, and so on. The other sessions stay reserved, because the estimate may be wrong.
func (m *Machine) fitsSoonerThanElsewhere(s *sessionState, t *Task) bool {
	others, soonest := 0, int64(0)
	m.sessions.reservingResources.Scan(func(_ uint64, o *sessionState) bool {
		if o != s && o.rec.RoomFor == t.ID && m.currentReservation(o).queue != nil {
			others++
			soonest = base.Earliest(soonest, m.estimateTimeToFit(o, t.Needs()))
		}
		return true
	})
	return others == 0 || m.estimateTimeToFit(s, t.Needs()) < soonest>>others
}

// estimateTimeToFit estimates the time until needs fit into the session. It assumes that each
// attempt continues for as long as it has already run, but not beyond its deadline.
func (m *Machine) estimateTimeToFit(s *sessionState, needs []Amount) int64 {
	var running []*Task
	for _, id := range s.held.All() {
		if t, _ := m.tasks.Get(id); len(t.Needs()) > 0 {
			running = append(running, t)
		}
	}
	remaining := func(t *Task) int64 { return min(m.now-t.StartedAt, t.Deadline-m.now) }
	slices.SortFunc(running, func(a, b *Task) int { return cmp.Compare(remaining(a), remaining(b)) })
	later := sessionState{rec: s.rec, held: s.held, usedByAttempts: slices.Clone(s.usedByAttempts)}
	wait := int64(minTimeToFit)
	for _, t := range running {
		if later.countFitting(needs, 1) > 0 {
			break
		}
		later.releaseAmounts(t.Needs())
		wait = max(wait, remaining(t))
	}
	return wait
}

// outranksReservation reports whether a queue's first fitting task has a higher priority than the
// reserved task, and so may take the freed resources.
func (m *Machine) outranksReservation(s *sessionState, h *queueHead, r reservation) bool {
	return r.queue != nil && h.firstFitting.ID != 0 && s.ordersByPriority(taskCandidate{h.queue, h.firstFitting, h.index}, r.taskCandidate) &&
		h.queue.agedPriority(h.firstFitting, m.now) > r.queue.agedPriority(r.task, m.now)
}

// isReservedTaskNext reports whether the task that the session is reserved for can start, and no
// other task outranks it.
func (m *Machine) isReservedTaskNext(s *sessionState, heads []queueHead, r reservation) bool {
	return r.queue != nil && r.fitsIn(s) && m.allowedStarts(r.queue) > 0 &&
		!slices.ContainsFunc(heads, func(h queueHead) bool { return m.outranksReservation(s, &h, r) })
}

func (r reservation) fitsIn(s *sessionState) bool {
	return !r.blocked && s.countFitting(r.needs, 1) > 0
}

// mayStartIn reports whether a queue's limits let the session start one of its tasks now. It saves
// the last allowed start for another session whose reserved task fits.
func (m *Machine) mayStartIn(s *sessionState, q *queueState) bool {
	room := m.allowedStarts(q)
	if room != 1 || m.sessions.reservingResources.Len() == 0 {
		return room > 0
	}
	reserved := false
	m.sessions.reservingResources.Scan(func(_ uint64, o *sessionState) bool {
		if o != s {
			r := m.currentReservation(o)
			reserved = r.queue == q && r.fitsIn(o)
		}
		return !reserved
	})
	return !reserved
}

// canStartSoon reports whether a task of the queue may start now, or only lacks a rate limit token
// that arrives within ClearAfter. A session may start a reservation in such a queue without waiting
// for the token, because other tasks could take each token as soon as it arrives.
func (m *Machine) canStartSoon(q *queueState) bool {
	return !q.rec.paused && !m.admission.isStoppedByShortage(q) && q.runningCount() < q.maxRunning &&
		(q.rate.interval == 0 || q.rec.rateFullAt-q.rate.burstWindow <= base.AddTime(m.now, ClearAfter))
}

func (q *queueState) limitsStarts() bool {
	return q.rate.interval != 0 || q.rec.settings.MaxRunning != nil
}

// setReservedTask sets the task that a session is reserved for, or clears it if id is 0. If a start in
// the former task's queue was saved for that task, other sessions can now use it.
func (m *Machine) setReservedTask(s *sessionState, id uint64) {
	if s.rec.RoomFor == id {
		return
	}
	if t, ok := m.tasks.Get(s.rec.RoomFor); ok && t.State == Ready && m.allowedStarts(m.queueStates[t.Queue]) == 1 {
		m.queueStates[t.Queue].eligibleIncreases++
		m.emit(Event{Kind: QueueOpened, Name: t.Queue})
	}
	m.sessions.edit(s).RoomFor = id
}
