package fsm

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/base"
)

// This file prevents the starvation of large tasks. A large task needs more resources than a
// session has free, so smaller tasks could overtake it forever. From feature level 4 on, a session
// can therefore reserve its resources for one large task (S31).
//
// A reservation lasts until the large task has started. Neither the queue's rate limit nor the
// rotation among the session's queues interrupts it. It has these effects:
//   - The session starts other tasks that need resources only if they have a higher priority.
//   - Once the large task fits, it is the session's next task. If the queue's limits then allow
//     only one more task to start, other sessions leave that start to the large task.
//
// Tasks that need the same labels and resources can use the same freed resources. A reservation
// therefore passes to whichever of those tasks is first in the queue.

// minTimeToFit is the lower bound of estimateTimeToFit, which estimates when a session will have
// enough free resources for a task.
const minTimeToFit = ClearAfter / 2

// reservation identifies the large task for which a session keeps resources free. Its queue is nil
// if there is none.
type reservation struct {
	taskCandidate
	needs                   []Amount
	blockedByConcurrencyKey bool // the limits of the task's concurrency key do not let it start now
}

// currentReservation returns the large task for which the session keeps resources free. It returns
// the zero value if there is no such task, or if the reservation is no longer valid.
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
	if i < 0 || q.rec.isPaused || m.isHeldByHandler(q) || s.freeSlotsIn(q) == 0 || !s.capabilities.Runs(t.Class()) ||
		q.shouldSkipSession(s, sessionAvoidanceOf(t), t.Extras.Require, t.Needs()) {
		return reservation{}
	}
	if p := q.pools[poolKey(t)]; p != nil {
		if first, _ := m.firstInPool(s, q, p); first.ID != 0 {
			return reservation{taskCandidate{q, first, i}, t.Needs(), false}
		}
	}
	// The limits of the task's concurrency key prevent the task from starting. Keep the reservation
	// only if no other session can notice earlier that the key is available again. That is the case
	// if the key only waits for its rate limit, or if this session runs one of the key's tasks.
	// A handler's hold can last too long to keep resources idle.
	if key := t.ConcurrencyKey(); key != "" && !m.isKeyHeldByHandler(q, key) && (q.keyRateTokenAvailableAt(key) > m.now || m.holdsKey(s, t.Queue, key)) {
		return reservation{taskCandidate{q, readyKey(t), i}, t.Needs(), true}
	}
	return reservation{}
}

func (m *Machine) holdsKey(s *sessionState, queue, key string) bool {
	for _, id := range s.taskIDByFence.All() {
		if t, _ := m.tasks.Get(id); t.Queue == queue && t.ConcurrencyKey() == key {
			return true
		}
	}
	return false
}

// newReservation chooses a task for which the session should start to keep resources free, or
// returns the zero value. It chooses the first task that needs more resources than are free and has
// waited for ClearAfter.
//
// It makes a reservation only if the task could otherwise starve. That is the case if a later task
// could take the resources, or could use up a rate or concurrency limit that applies to the chosen
// task.
func (m *Machine) newReservation(s *sessionState, heads []queueNextTasks) (r reservation) {
	for i := range heads {
		h := &heads[i]
		large := taskCandidate{h.queue, h.nextExceedingFreeResources, h.indexInSession}
		if h.nextExceedingFreeResources.ID == 0 || m.eligibleSince(h.queue, h.nextExceedingFreeResources) > m.now-ClearAfter || !m.startsBefore(s, large, r.taskCandidate) {
			continue
		}
		t, _ := m.tasks.Get(h.nextExceedingFreeResources.ID)
		// If the queue or the concurrency key has a rate or concurrency limit, reserve resources
		// even if no smaller task fits now. Otherwise the large task might never get a reservation,
		// because the limit may always be used up at the moments when a smaller task fits.
		contested := h.queue.hasRateOrConcurrencyLimit() || t.ConcurrencyKey() != ""
		first := true
		for j := range heads {
			if small := (taskCandidate{heads[j].queue, heads[j].nextWithinFreeResources, heads[j].indexInSession}); small.task.ID != 0 {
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
	return a.queue == b.queue || !s.hasUnequalQueueWeights
}

// fitsSoonerThanElsewhere reports whether s should reserve its resources for t, although other
// sessions may have done so already. It is true if none has.
//
// Otherwise it compares the estimated times until the sessions have enough free resources for t.
// With n other sessions, s must be more than 2^n times as fast as the fastest of them. The other
// sessions keep their reservations, because the estimate may be wrong.
func (m *Machine) fitsSoonerThanElsewhere(s *sessionState, t *Task) bool {
	others, soonest := 0, int64(0)
	m.sessions.sessionsReservingResources.Scan(func(_ uint64, o *sessionState) bool {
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
	for _, id := range s.taskIDByFence.All() {
		if t, _ := m.tasks.Get(id); len(t.Needs()) > 0 {
			running = append(running, t)
		}
	}
	remaining := func(t *Task) int64 { return min(m.now-t.StartedAt, t.Deadline-m.now) }
	slices.SortFunc(running, func(a, b *Task) int { return cmp.Compare(remaining(a), remaining(b)) })
	later := sessionState{rec: s.rec, taskIDByFence: s.taskIDByFence, resourceUseByAttempts: slices.Clone(s.resourceUseByAttempts)}
	wait := int64(minTimeToFit)
	for _, t := range running {
		if later.countFitting(needs, 1) > 0 {
			break
		}
		later.releaseResources(t.Needs())
		wait = max(wait, remaining(t))
	}
	return wait
}

// outranksReservation reports whether a task of h's queue may take the resources that the session
// keeps free for another task (r). It considers the queue's first task that fits into the free
// resources, which must have a higher priority than r's task.
func (m *Machine) outranksReservation(s *sessionState, h *queueNextTasks, r reservation) bool {
	return r.queue != nil && h.nextWithinFreeResources.ID != 0 && s.ordersByPriority(taskCandidate{h.queue, h.nextWithinFreeResources, h.indexInSession}, r.taskCandidate) &&
		h.queue.agedPriority(h.nextWithinFreeResources, m.now) > r.queue.agedPriority(r.task, m.now)
}

// isReservedTaskNext reports whether the large task for which the session keeps resources free can
// start now, and no task that fits has a higher priority.
func (m *Machine) isReservedTaskNext(s *sessionState, heads []queueNextTasks, r reservation) bool {
	return r.queue != nil && r.fitsIn(s) && m.allowedStarts(r.queue) > 0 &&
		!slices.ContainsFunc(heads, func(h queueNextTasks) bool { return m.outranksReservation(s, &h, r) })
}

func (r reservation) fitsIn(s *sessionState) bool {
	return !r.blockedByConcurrencyKey && s.countFitting(r.needs, 1) > 0
}

// mayStartIn reports whether a queue's limits let the session start one of the queue's tasks now.
// If the limits allow only one more task to start, another session may have precedence. It has
// precedence if it has kept resources free for a task of this queue, and that task now fits.
func (m *Machine) mayStartIn(s *sessionState, q *queueState) bool {
	room := m.allowedStarts(q)
	if room != 1 || m.sessions.sessionsReservingResources.Len() == 0 {
		return room > 0
	}
	reserved := false
	m.sessions.sessionsReservingResources.Scan(func(_ uint64, o *sessionState) bool {
		if o != s {
			r := m.currentReservation(o)
			reserved = r.queue == q && r.fitsIn(o)
		}
		return !reserved
	})
	return !reserved
}

// canStartSoon reports whether the queue's limits allow a task to start now, or only its rate limit
// prevents that and will allow it within ClearAfter.
//
// A session may then already keep resources free for one of the queue's tasks. It must not wait
// with that until the rate limit allows a start, because smaller tasks could use up each allowed
// start first.
func (m *Machine) canStartSoon(q *queueState) bool {
	return !q.rec.isPaused && !m.isHeldByHandler(q) && !m.admission.isStoppedByShortage(q) && q.runningCount() < q.maxRunning &&
		(q.rate.timePerToken == 0 || q.rec.tokenBucketFullAt-q.rate.burstWindow <= base.AddTime(m.now, ClearAfter))
}

func (q *queueState) hasRateOrConcurrencyLimit() bool {
	return q.rate.timePerToken != 0 || q.rec.settings.MaxRunning != nil
}

// setReservedTask sets the task that a session keeps resources free for, or clears it if id is 0.
// The previous task may have had a claim to the last start that its queue's limits allow (see
// mayStartIn). If so, a QueueOpened event tells the other sessions to try that queue again.
func (m *Machine) setReservedTask(s *sessionState, id uint64) {
	if s.rec.RoomFor == id {
		return
	}
	if t, ok := m.tasks.Get(s.rec.RoomFor); ok && t.State == Ready && m.allowedStarts(m.queueStates[t.Queue]) == 1 {
		m.queueStates[t.Queue].startableIncreaseCount++
		m.emit(Event{Kind: QueueOpened, Name: t.Queue})
	}
	m.sessions.edit(s).RoomFor = id
}
