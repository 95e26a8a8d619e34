package fsm

import (
	"math"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/index"
)

// This file chooses the next task of a session. It considers the session's queues that may start
// tasks. Within those, a task qualifies under three conditions (invariant S9):
//   - The session has the labels that the task requires.
//   - The task's resource requests fit into the session's free resources.
//   - The task's concurrency key and its kind are below their limits.

// taskCandidate is a task that a session could start next, with its queue. A nil queue means that
// there is no candidate.
type taskCandidate struct {
	queue               *queueState
	task                index.Key
	queueIndexInSession int // the queue's position in the session's list of queues
}

// queueNextTasks holds the tasks of one queue that a session could start next, one for each of four
// categories:
//   - nextConcurrent is the next task that may run concurrently with others;
//   - nextSolo is the next task that must run alone;
//   - nextWithinFreeResources is the next task whose resource requests fit into the session now;
//   - nextExceedingFreeResources is the next task whose resource requests do not fit now.
type queueNextTasks struct {
	queue                                               *queueState
	nextConcurrent, nextSolo                            index.Key
	indexInSession                                      int // the queue's position in the session's list of queues
	nextWithinFreeResources, nextExceedingFreeResources index.Key
}

// findNextTasks looks up the tasks of h.queue that the session could start next, and stores them in h.
func (m *Machine) findNextTasks(s *sessionState, h *queueNextTasks) {
	q := h.queue
	h.nextConcurrent = index.Key{}
	h.nextSolo = index.Key{}
	h.nextWithinFreeResources = index.Key{}
	h.nextExceedingFreeResources = index.Key{}
	if q.startableCount == 0 || s.freeSlotsIn(q) == 0 {
		return
	}
	mayStart := m.mayStartIn(s, q)
	if !mayStart && !(len(s.rec.Has) > 0 && m.atLevel(feature.Reservations) && m.canStartSoon(q)) {
		return
	}
	h.nextConcurrent, h.nextSolo = m.firstInPool(s, q, &q.unrestrictedPool)
	q.forEachMatchingPool(s, func(p *readyPool) {
		x, y := m.firstInPool(s, q, p)
		h.nextSolo = q.pickEarlierTask(y, h.nextSolo)
		switch {
		case len(p.resourceRequests) == 0:
			h.nextConcurrent = q.pickEarlierTask(x, h.nextConcurrent)
		case s.countFitting(p.resourceRequests, 1) > 0:
			h.nextWithinFreeResources = q.pickEarlierTask(x, h.nextWithinFreeResources)
		default:
			h.nextExceedingFreeResources = q.pickEarlierTask(x, h.nextExceedingFreeResources)
		}
	})
	// No task can start yet. Keep only nextExceedingFreeResources, so that the session can begin to reserve
	// resources for that task.
	if !mayStart {
		h.nextConcurrent = index.Key{}
		h.nextSolo = index.Key{}
		h.nextWithinFreeResources = index.Key{}
	}
}

// appendQueueNextTasks appends one queueNextTasks for each of the session's queues that has ready
// tasks within their limits per key.
func (m *Machine) appendQueueNextTasks(s *sessionState, to []queueNextTasks) []queueNextTasks {
	for i, q := range s.queues {
		if q == nil {
			q = m.queueStates[s.rec.Queues[i].Queue]
		}
		if q != nil && q.startableCount > 0 {
			to = append(to, queueNextTasks{queue: q, indexInSession: i})
			m.findNextTasks(s, &to[len(to)-1])
		}
	}
	return to
}

// findCandidates chooses among the next tasks of a session's queues. It returns these values:
//   - best is the next task that may run concurrently with others.
//   - solo is the next task that must run alone, among those that are first in their queues.
//   - soloWaits reports whether any task waits to run alone.
//   - wantReservation specifies whether the session should save its resources for a large task,
//     instead of starting smaller tasks that request them.
//
// It first picks a task within each queue, and then compares the queues. Within a queue,
// concurrency keys take turns, whereas age decides between queues. A single pass over all tasks
// could therefore give a key more than its fair share of starts (S24).
func (m *Machine) findCandidates(s *sessionState, queues []queueNextTasks) (best, solo taskCandidate, soloWaits bool, wantReservation reservationSetting) {
	hasResources := len(s.rec.Has) > 0
	var reserved reservation
	switch {
	case !hasResources:
	case m.atLevel(feature.Reservations):
		reserved = m.currentReservation(s)
		if reserved.queue == nil {
			reserved = m.newReservation(s, queues)
		}
		wantReservation = reservationSetting{reserved.queue != nil, reserved.task.ID}
	default:
		wantReservation.on = m.shouldReserveResources(s, queues)
	}
	reservedNext := hasResources && m.isReservedTaskNext(s, queues, reserved)
	for i := range queues {
		h := &queues[i]
		shared := h.nextConcurrent
		switch {
		case reservedNext && h.queue == reserved.queue:
			shared = reserved.task
		case reservedNext:
			shared = index.Key{}
		case hasResources && (!wantReservation.on || m.outranksReservation(s, h, reserved)):
			shared = h.queue.pickEarlierTask(shared, h.nextWithinFreeResources)
		}
		if c := (taskCandidate{h.queue, shared, h.indexInSession}); shared.ID != 0 && m.startsBefore(s, c, best) {
			best = c
		}
		if h.nextSolo.ID == 0 {
			continue
		}
		soloWaits = true
		isFirst := !m.atLevel(feature.SoloTurns) || h.queue.startsBefore(h.nextSolo, shared)
		if c := (taskCandidate{h.queue, h.nextSolo, h.indexInSession}); isFirst && m.startsBefore(s, c, solo) {
			solo = c
		}
	}
	return best, solo, soloWaits, wantReservation
}

// firstInPool returns the next tasks that the session can run from p, which holds ready tasks with
// the same required labels and resources. nextConcurrent may run concurrently with other tasks, and
// nextSolo must run alone.
func (m *Machine) firstInPool(s *sessionState, q *queueState, p *readyPool) (nextConcurrent, nextSolo index.Key) {
	throttled := m.admission.queueThrottles.reasonToDelayNewTask(q) != NotHeld
	switch c := p.lastUsedGroup; {
	case p.taskCount == 0:
		return nextConcurrent, nextSolo
	case throttled:
	case len(p.groups) == 1:
		if s.mayStartClass(q, c.key.Class) {
			return q.firstReady(&c.concurrentTasks), q.firstReady(&c.soloTasks)
		}
		return nextConcurrent, nextSolo
	case s.capabilities == nil && q.limiterByKind == nil:
		return q.nextTaskToStartIn(&p.mergedConcurrentTasks), q.nextTaskToStartIn(&p.mergedSoloTasks)
	case s.capabilities == nil || !s.capabilities.isLookupFasterThanScan(&p.capabilityIndex):
		reads := len(p.groups) / groupChecksPerTaskRead
		shared, foundShared := m.searchMergedListForRunnable(s, q, &p.mergedConcurrentTasks, reads)
		exclusive, foundExclusive := m.searchMergedListForRunnable(s, q, &p.mergedSoloTasks, reads)
		if foundShared && foundExclusive {
			return shared, exclusive
		}
	}
	for c := range p.runnableGroups(s.capabilities, throttled) {
		if q.allowedStartsOfKind(c.key.Kind) == 0 {
			continue
		}
		nextConcurrent = q.pickEarlierTask(q.firstReady(&c.concurrentTasks), nextConcurrent)
		nextSolo = q.pickEarlierTask(q.firstReady(&c.soloTasks), nextSolo)
	}
	return nextConcurrent, nextSolo
}

// mayStartClass reports whether the session can run tasks of a class, and the limits of their kind let one start.
func (s *sessionState) mayStartClass(q *queueState, c Class) bool {
	return s.capabilities.Runs(c) && q.allowedStartsOfKind(c.Kind) > 0
}

// groupChecksPerTaskRead is a cost estimate. It is the number of capabilityGroups that can be
// checked against a session in the time that it takes to read one task.
const groupChecksPerTaskRead = 16

// searchMergedListForRunnable returns the next task in mergedList whose class the session may
// start. mergedList holds the next tasks of all groups of a capabilityIndex.
//
// The search has to read each task to learn which capabilities it needs. It gives up and returns
// false after maxReads tasks, because the work of a log entry must be bounded (S36).
func (m *Machine) searchMergedListForRunnable(s *sessionState, q *queueState, mergedList *index.Sorted, maxReads int) (best index.Key, found bool) {
	it, ok := mergedList.First()
	for ; ok; maxReads-- {
		if maxReads == 0 {
			return best, false
		}
		if !s.mayStartClass(q, m.tasks.Head(it.ID).Class()) {
			it, ok = mergedList.Next(index.Key{Priority: it.Priority, At: it.At, ID: it.ID + 1})
			continue
		}
		best = q.pickEarlierTask(it, best)
		if q.ageingInterval == 0 {
			break
		}
		it, ok = mergedList.NextPriority(it)
	}
	return best, true
}

// startsBefore reports whether a starts before b in the session. If the session's queues have equal
// weights, they are served like one queue: by priority, as raised by ageing, and then by eligible
// time. With unequal weights, the queue that has been served least in proportion to its weight
// comes first.
func (m *Machine) startsBefore(s *sessionState, a, b taskCandidate) bool {
	switch {
	case a.queue == nil || b.queue == nil:
		return a.queue != nil
	case base.Mutated("M13") && a.queue != b.queue:
		for _, q := range m.queueStates { // order-free: only a mutant runs this, to simulate a task choice that depends on map order (M13)
			if q == a.queue || q == b.queue {
				return q == a.queue
			}
		}
	case a.queue == b.queue:
		return a.queue.startsBefore(a.task, b.task)
	case s.hasUnequalQueueWeights:
		if x, y := s.rec.virtualTimeOfQueue(a.queueIndexInSession), s.rec.virtualTimeOfQueue(b.queueIndexInSession); x != y {
			return x < y
		}
		return a.queueIndexInSession < b.queueIndexInSession
	}
	if x, y := a.queue.agedPriority(a.task, m.now), b.queue.agedPriority(b.task, m.now); x != y {
		return x > y
	}
	if x, y := m.eligibleSince(a.queue, a.task), m.eligibleSince(b.queue, b.task); x != y {
		return x < y
	}
	return a.task.ID < b.task.ID
}

// eligibleSince returns the time at which a task in a ready list became eligible.
func (m *Machine) eligibleSince(q *queueState, it index.Key) int64 {
	if !q.fairShare || it.ID == 0 {
		return it.At
	}
	return m.tasks.Head(it.ID).EligibleAt
}

// queueStride is the stride of a queue with weight 1, in the stride scheduling among a session's
// queues. Each started task advances its queue's virtual time by queueStride divided by the queue's
// weight.
const queueStride = 1 << 20

// virtualTimeOfQueue returns the virtual time at which the session next serves a queue (stride scheduling).
// The queue with the lowest value is served first. The value is never behind the session's own
// virtual time, so a queue earns no extra starts while it is empty.
func (rec *sessionRecord) virtualTimeOfQueue(queueIndex int) uint64 {
	if base.Mutated("W5") {
		return rec.queueVirtualTimes[queueIndex]
	}
	return max(rec.queueVirtualTimes[queueIndex], rec.currentVirtualTime)
}

// recordStartForRateAndFairness accounts for the start of t. It takes a rate token from the queue and from the task's
// concurrency key and kind. It also records the start for fair scheduling, both among the keys of the queue
// and among the queues of the session.
func (m *Machine) recordStartForRateAndFairness(s *sessionState, c taskCandidate, t *Task) {
	m.advanceRoundRobin(c.queue, t)
	m.takeKeyRateToken(c.queue, t)
	m.takeKindRateToken(c.queue, t)
	if c.queue.rate.timePerToken != 0 {
		m.takeRateToken(c.queue)
	}
	if s.hasUnequalQueueWeights {
		rec := m.sessions.edit(s)
		at := rec.virtualTimeOfQueue(c.queueIndexInSession)
		rec.currentVirtualTime = at
		rec.queueVirtualTimes[c.queueIndexInSession] = at + queueStride/uint64(min(rec.Queues[c.queueIndexInSession].Weight, queueStride))
	}
}

// Demand returns how many tasks a queue could start now in sessions with the given capabilities,
// and how many unfinished tasks it has. A queue that does not exist yet has unlimited Room.
func (m *Machine) Demand(queue string, a *Capabilities) Demand {
	q := m.queueStates[queue]
	if q == nil {
		return Demand{Room: math.MaxInt}
	}
	d := Demand{
		Ready: q.startableCount, Restricted: q.startableWithRequirementsCount, Room: m.allowedStarts(q), Gains: q.startableIncreaseCount,
		Unfinished: q.unfinishedCount(), Avoiding: q.poolsAvoidingSessionsCount > 0,
	}
	if a != nil {
		d.Ready += q.unrestrictedPool.countStartable(a, false) - q.unrestrictedPool.startableConcurrentCount
		if d.Ready == 0 && d.Unfinished == q.taskCountByState[Ready] {
			d.Unfinished -= q.countNotRunnable(a)
		}
	}
	if q.limiterByKind != nil {
		held, _ := q.countBeyondKindLimits(q.startableGroups(a))
		heldWithRequirements, _ := q.countBeyondKindLimits(q.startableGroupsWithRequirements)
		d.Ready -= held
		d.Restricted -= heldWithRequirements
	}
	// If the queue is throttled for lack of space, omit the tasks that it holds back. d.Ready may
	// still be too high. That is harmless, because Assignable makes the final decision.
	if m.admission.queueThrottles.reasonToDelayNewTask(q) != NotHeld {
		d.Ready = min(d.Ready, q.startableCount-m.countThrottledTasks(q))
		d.Restricted = min(d.Restricted, d.Ready)
	}
	return d
}

// countNotRunnable returns how many ready tasks of the queue cannot run in a session with the given
// capabilities.
func (q *queueState) countNotRunnable(a *Capabilities) int64 {
	n := q.unrestrictedPool.countNotRunnable(a)
	for _, p := range q.pools { // order-free: a sum does not depend on the map's order
		n += p.countNotRunnable(a)
	}
	return int64(n)
}

// Assignable returns how many tasks, at most limit, an Assign would give to this session now. The
// result is positive exactly when an Assign would change something. It is therefore 1 if the Assign
// would start no task, but would do one of the following:
//   - stop giving tasks to the session, to empty it for a task that must run alone;
//   - start or stop reserving the session's resources for a large task.
//
// The result may be too high while a task waits that must run alone, if tasks of one concurrency
// key or limited kind have different requirements or queues, and if tasks request different resources.
// The cost is O(queues of the session · log n), whatever the backlog.
func (m *Machine) Assignable(session uint64, limit int) int {
	s := m.sessions.statesByID[session]
	if s == nil {
		return 0
	}
	freeSlots := max(min(limit, s.freeSlots()), 0)
	if freeSlots == 0 {
		return 0
	}
	best, solo, soloWaits, makeRoom := m.findCandidates(s, m.appendQueueNextTasks(s, make([]queueNextTasks, 0, 4)))
	minResult := int(base.Bit(makeRoom != reservationSetting{s.rec.MakesRoom, s.rec.RoomFor}))
	switch {
	case !soloWaits:
	case s.taskIDByFence.Len() == 0 && m.startsBefore(s, solo, best):
		return 1
	case s.taskIDByFence.Len() == 0:
	case s.rec.Clearing:
		return minResult
	case m.startsBefore(s, solo, best) && !m.sessions.isClearingForSoloTask(solo.queue):
		return 1
	}
	if best.queue == nil {
		return minResult
	}
	return max(min(m.countMatching(s, freeSlots, makeRoom.on && !m.atLevel(feature.Reservations)), freeSlots), minResult)
}

// countStartable is like capabilityIndex.countStartable, but also applies the limit of its kind to each group.
func (q *queueState) countStartable(p *readyPool, a *Capabilities, throttled bool) (n int) {
	if q.limiterByKind == nil {
		return p.countStartable(a, throttled)
	}
	for c := range p.runnableGroups(a, throttled) {
		n += min(c.concurrentTasks.startableCount, q.allowedStartsOfKind(c.key.Kind))
	}
	return n
}

// countMatching counts the tasks that the session could start and that may run concurrently with
// others. It stops once the count reaches enough. makeRoom specifies that the session is saving its
// resources for a large task, in which case tasks that request resources are not counted.
func (m *Machine) countMatching(s *sessionState, enough int, makeRoom bool) int {
	n := 0
	for i, q := range s.queues {
		if q == nil {
			q = m.queueStates[s.rec.Queues[i].Queue]
		}
		if q == nil || q.startableCount == 0 {
			continue
		}
		throttled := m.admission.queueThrottles.reasonToDelayNewTask(q) != NotHeld
		matching := q.countStartable(&q.unrestrictedPool, s.capabilities, throttled)
		q.forEachMatchingPool(s, func(p *readyPool) {
			switch {
			case len(p.resourceRequests) == 0:
				matching += q.countStartable(p, s.capabilities, throttled)
			case !makeRoom:
				matching += s.countFitting(p.resourceRequests, q.countStartable(p, s.capabilities, throttled))
			}
		})
		if matching > 0 {
			n += min(matching, m.allowedStarts(q), s.freeSlotsIn(q))
		}
		if n >= enough {
			break
		}
	}
	return n
}
