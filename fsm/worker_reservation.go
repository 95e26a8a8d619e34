package fsm

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/base"
)

// From level 4 on, a session makes room by reserving itself for one task (S31). A reservation lasts
// until that task has started, whatever the rate limit of its queue and the turns of other queues do
// meanwhile. While it lasts:
//
//   - the session starts other tasks that need amounts only if they have a higher priority;
//   - once the task fits, it is the session's next, and the last start that the limits of its queue
//     allow is kept for it.
//
// Tasks with the same labels and needs can use the same room, so the reservation passes to the first of
// them.

// minRoomWait is the least time that a session is assumed to need for making room.
const minRoomWait = ClearAfter / 2

// reservation is the task that a session makes room for; a nil queue means none.
type reservation struct {
	taskCandidate
	needs   []Amount
	blocked bool // by its concurrency key, for now
}

// currentReservation returns the reservation that the session has, if it still holds.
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
	if i < 0 || q.rec.paused || !s.capabilities.Runs(t.Class()) || q.shouldSkipSession(s, taskAvoidance(t), t.Extras.Require, t.Needs()) {
		return reservation{}
	}
	if p := q.pools[poolKey(t)]; p != nil {
		if first, _ := m.firstInPool(s, q, p); first.ID != 0 {
			return reservation{taskCandidate{q, first, i}, t.Needs(), false}
		}
	}
	// The session stays idle only for a key that it will be the first to see open.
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

// newReservation returns the task that the session begins to make room for: the first that does not fit
// and has waited for ClearAfter, if a later task could otherwise take what it waits for.
func (m *Machine) newReservation(s *sessionState, heads []queueHead) (r reservation) {
	for i := range heads {
		h := &heads[i]
		large := taskCandidate{h.queue, h.tooLarge, h.index}
		if h.tooLarge.ID == 0 || m.eligibleSince(h.queue, h.tooLarge) > m.now-ClearAfter || !m.startsBefore(s, large, r.taskCandidate) {
			continue
		}
		t, _ := m.tasks.Get(h.tooLarge.ID)
		// Under a limit, the task may never be able to start at a moment when a smaller one fits.
		contested, first := h.queue.limitsStarts() || t.ConcurrencyKey() != "", true
		for j := range heads {
			if small := (taskCandidate{heads[j].queue, heads[j].fitting, heads[j].index}); small.task.ID != 0 {
				contested = true
				first = first && !(s.ordersByPriority(small, large) && m.startsBefore(s, small, large))
			}
		}
		if contested && first && m.makesRoomSooner(s, t) {
			r = reservation{large, t.Needs(), false}
		}
	}
	return r
}

// ordersByPriority reports whether the session orders two tasks by their priorities and ages, and not by the turns
// of their queues.
func (s *sessionState) ordersByPriority(a, b taskCandidate) bool {
	return a.queue == b.queue || !s.weighted
}

// makesRoomSooner reports whether no other session is reserved for t, or this one is likely to have room
// much sooner: twice as soon as one other, four times as soon as two. The others stay reserved, because
// the estimate may be wrong.
func (m *Machine) makesRoomSooner(s *sessionState, t *Task) bool {
	others, soonest := 0, int64(0)
	m.sessions.makingRoom.Scan(func(_ uint64, o *sessionState) bool {
		if o != s && o.rec.RoomFor == t.ID && m.currentReservation(o).queue != nil {
			others++
			soonest = base.Earliest(soonest, m.estimateTimeToFit(o, t.Needs()))
		}
		return true
	})
	return others == 0 || m.estimateTimeToFit(s, t.Needs()) < soonest>>others
}

// estimateTimeToFit estimates how long it takes until needs fit into the session. An attempt is assumed to run
// for as long again as it has, but not beyond its timeout.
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
	wait := int64(minRoomWait)
	for _, t := range running {
		if later.countFitting(needs, 1) > 0 {
			break
		}
		later.releaseAmounts(t.Needs())
		wait = max(wait, remaining(t))
	}
	return wait
}

// outranksReservation reports whether the first task of a queue that fits may take the room that is being made.
func (m *Machine) outranksReservation(s *sessionState, h *queueHead, r reservation) bool {
	return r.queue != nil && h.fitting.ID != 0 && s.ordersByPriority(taskCandidate{h.queue, h.fitting, h.index}, r.taskCandidate) &&
		h.queue.agedPriority(h.fitting, m.now) > r.queue.agedPriority(r.task, m.now)
}

// isReservedTaskNext reports whether the task that the session is reserved for can start, and none outranks it.
func (m *Machine) isReservedTaskNext(s *sessionState, heads []queueHead, r reservation) bool {
	return r.queue != nil && r.fitsIn(s) && m.allowedStarts(r.queue) > 0 &&
		!slices.ContainsFunc(heads, func(h queueHead) bool { return m.outranksReservation(s, &h, r) })
}

func (r reservation) fitsIn(s *sessionState) bool {
	return !r.blocked && s.countFitting(r.needs, 1) > 0
}

// mayStartIn reports whether the limits of a queue let the session start one of its tasks now.
func (m *Machine) mayStartIn(s *sessionState, q *queueState) bool {
	room := m.allowedStarts(q)
	if room != 1 || m.sessions.makingRoom.Len() == 0 {
		return room > 0
	}
	reserved := false
	m.sessions.makingRoom.Scan(func(_ uint64, o *sessionState) bool {
		if o != s {
			r := m.currentReservation(o)
			reserved = r.queue == q && r.fitsIn(o)
		}
		return !reserved
	})
	return !reserved
}

// canStartSoon reports whether a task of the queue may start now, or lacks only a token that comes within
// ClearAfter. Other tasks could take every token the moment it comes.
func (m *Machine) canStartSoon(q *queueState) bool {
	return !q.rec.paused && !m.admission.isHeldForGrowth(q) && q.runningCount() < q.maxRunning &&
		(q.rate.interval == 0 || q.rec.rateFullAt-q.rate.burstWindow <= base.AddTime(m.now, ClearAfter))
}

func (q *queueState) limitsStarts() bool {
	return q.rate.interval != 0 || q.rec.settings.MaxRunning != nil
}

// setRoomFor changes the task that a session is reserved for; 0: none. If a start of the former task's
// queue was kept for it, other sessions can use that now.
func (m *Machine) setRoomFor(s *sessionState, id uint64) {
	if s.rec.RoomFor == id {
		return
	}
	if t, ok := m.tasks.Get(s.rec.RoomFor); ok && t.State == Ready && m.allowedStarts(m.queueStates[t.Queue]) == 1 {
		m.queueStates[t.Queue].gains++
		m.emit(Event{Kind: QueueOpened, Name: t.Queue})
	}
	m.sessions.edit(s).RoomFor = id
}
