package fsm

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/base"
)

// A large task, which needs more resources than a session has free, could be overtaken by smaller
// tasks forever. From feature level 4 on, a session prevents that by reserving itself for the large
// task (S31). A reservation lasts until the task has started, regardless of its queue's rate limit
// and of the rotation among the session's queues. While it lasts:
//   - The session starts other tasks that need resources only if they have a higher priority.
//   - Once the task fits, it is the session's next task. If its queue's limits then allow only one
//     more task to start, other sessions start none.
//
// Tasks that need the same labels and resources can use the same freed resources, so the
// reservation passes to the first of them in the queue.

// minTimeToFit is the lower bound of estimateTimeToFit, which estimates when a session will have
// enough free resources for a task.
const minTimeToFit = ClearAfter / 2

// reservation identifies the large task for which a session keeps resources free. Its queue is nil
// if there is none.
type reservation struct {
	taskCandidate
	needs                   []Amount
	blockedByConcurrencyKey bool // currently blocked by its concurrency key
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
	if i < 0 || q.rec.isPaused || !s.capabilities.Runs(t.Class()) || q.shouldSkipSession(s, sessionAvoidanceOf(t), t.Extras.Require, t.Needs()) {
		return reservation{}
	}
	if p := q.pools[poolKey(t)]; p != nil {
		if first, _ := m.firstInPool(s, q, p); first.ID != 0 {
			return reservation{taskCandidate{q, first, i}, t.Needs(), false}
		}
	}
	// The limits of the task's concurrency key prevent it from starting. The session keeps its
	// resources free only if it will be the first to see the key become available. That is the case
	// if the key waits for its rate limit, or if this session runs one of the key's tasks.
	if key := t.ConcurrencyKey(); key != "" && (q.keyRateTokenAvailableAt(key) > m.now || m.holdsKey(s, t.Queue, key)) {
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

// newReservation returns the large task for which the session should start to keep resources free,
// if any. That is the first task that does not fit and has waited for ClearAfter. A reservation is
// made only if a later task could otherwise take the resources, or use up a rate or concurrency
// limit that the large task is subject to.
func (m *Machine) newReservation(s *sessionState, heads []queueNextTasks) (r reservation) {
	for i := range heads {
		h := &heads[i]
		large := taskCandidate{h.queue, h.nextExceedingFreeResources, h.indexInSession}
		if h.nextExceedingFreeResources.ID == 0 || m.eligibleSince(h.queue, h.nextExceedingFreeResources) > m.now-ClearAfter || !m.startsBefore(s, large, r.taskCandidate) {
			continue
		}
		t, _ := m.tasks.Get(h.nextExceedingFreeResources.ID)
		// If the queue or the concurrency key has a limit, the large task needs a reservation even
		// if no smaller task fits now. The limit may never allow it to start at a moment when a
		// smaller task fits.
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

// fitsSoonerThanElsewhere reports whether s should reserve its resources for t, given the n other
// sessions that have already done so. It is true if n is 0, or if the estimated wait until t fits
// in s is less than 1/2^n of the shortest estimate of the others. The other sessions keep their
// reservations, because the estimate may be wrong.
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

// outranksReservation reports whether a queue's first fitting task has a higher priority than the
// reserved task, and so may take the freed resources.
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

// mayStartIn reports whether a queue's limits let the session start one of its tasks now. If the
// limits allow only one more task to start, and another session has freed enough resources for a
// large task of that queue, that session takes precedence.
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

// canStartSoon reports whether a task of the queue may start now, or is held back only by a rate
// limit that will allow it within ClearAfter. A session may then already reserve resources for a
// large task of the queue. It cannot wait until the rate limit allows a start, because other tasks
// could take each such chance first.
func (m *Machine) canStartSoon(q *queueState) bool {
	return !q.rec.isPaused && !m.admission.isStoppedByShortage(q) && q.runningCount() < q.maxRunning &&
		(q.rate.timePerToken == 0 || q.rec.tokenBucketFullAt-q.rate.burstWindow <= base.AddTime(m.now, ClearAfter))
}

func (q *queueState) hasRateOrConcurrencyLimit() bool {
	return q.rate.timePerToken != 0 || q.rec.settings.MaxRunning != nil
}

// setReservedTask sets the task that a session keeps resources free for, or clears it if id is 0.
// Other sessions may have been kept from starting tasks in favour of the previous task (see
// mayStartIn). In that case it announces that they can use that task's queue again.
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
