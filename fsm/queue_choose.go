package fsm

import (
	"math"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/index"
)

// Which task a session gets next (S9): among its queues that may start tasks, and in these among
// the tasks whose required labels it has, whose needs fit into what is free of its amounts, and whose
// concurrency keys have room.

// taskCandidate is the first task of a queue for a session; a nil queue means none.
type taskCandidate struct {
	queue *queueState
	task  index.Key
	index int // of the queue in the session's list
}

// queueHead holds the first tasks of one queue for a session: the one that may run beside others,
// and the one that must run alone. Of tasks that need amounts, it has the first that fits and the
// first that does not.
type queueHead struct {
	queue             *queueState
	shared, exclusive index.Key
	index             int // of the queue in the session's list
	fitting, tooLarge index.Key
}

// findHead looks up the first tasks of the head's queue for a session.
func (m *Machine) findHead(s *sessionState, h *queueHead) {
	q := h.queue
	h.shared, h.exclusive, h.fitting, h.tooLarge = index.Key{}, index.Key{}, index.Key{}, index.Key{}
	if q.eligible == 0 {
		return
	}
	mayStart := m.mayStartIn(s, q)
	if !mayStart && !(len(s.rec.Has) > 0 && m.atLevel(feature.Reservations) && m.canStartSoon(q)) {
		return
	}
	h.shared, h.exclusive = m.firstInPool(s, q, &q.unrestricted)
	q.forEachMatchingPool(s, func(p *readyPool) {
		x, y := m.firstInPool(s, q, p)
		h.exclusive = q.earlier(y, h.exclusive)
		switch {
		case len(p.needs) == 0:
			h.shared = q.earlier(x, h.shared)
		case s.countFitting(p.needs, 1) > 0:
			h.fitting = q.earlier(x, h.fitting)
		default:
			h.tooLarge = q.earlier(x, h.tooLarge)
		}
	})
	if !mayStart { // only a reservation can begin
		h.shared, h.exclusive, h.fitting = index.Key{}, index.Key{}, index.Key{}
	}
}

// appendQueueHeads appends the first tasks of those of the session's queues that have any.
func (m *Machine) appendQueueHeads(s *sessionState, to []queueHead) []queueHead {
	for i, q := range s.queues {
		if q == nil {
			q = m.queueStates[s.rec.Queues[i].Queue]
		}
		if q != nil && q.eligible > 0 {
			to = append(to, queueHead{queue: q, index: i})
			m.findHead(s, &to[len(to)-1])
		}
	}
	return to
}

// findCandidates returns the first task of the session's queues that may run beside others, and the
// first that must run alone and leads its queue. soloWaits says whether any task waits to run alone.
// With evictUntilFits, tasks that need amounts are held back for a larger one.
//
// The tasks of one queue are compared first. Keys take turns within a queue while age decides between
// queues, so one pass over all tasks could pick a key out of turn (S24).
func (m *Machine) findCandidates(s *sessionState, heads []queueHead) (best, solo taskCandidate, soloWaits bool, makeRoom roomTarget) {
	hasResources := len(s.rec.Has) > 0
	var reserved reservation
	switch {
	case !hasResources:
	case m.atLevel(feature.Reservations):
		if reserved = m.currentReservation(s); reserved.queue == nil {
			reserved = m.newReservation(s, heads)
		}
		makeRoom = roomTarget{reserved.queue != nil, reserved.task.ID}
	default:
		makeRoom.on = m.shouldMakeRoom(s, heads)
	}
	reservedNext := hasResources && m.isReservedTaskNext(s, heads, reserved)
	for i := range heads {
		h := &heads[i]
		shared := h.shared
		switch {
		case reservedNext && h.queue == reserved.queue:
			shared = reserved.task
		case reservedNext:
			shared = index.Key{}
		case hasResources && (!makeRoom.on || m.outranksReservation(s, h, reserved)):
			shared = h.queue.earlier(shared, h.fitting)
		}
		if c := (taskCandidate{h.queue, shared, h.index}); shared.ID != 0 && m.startsBefore(s, c, best) {
			best = c
		}
		if h.exclusive.ID == 0 {
			continue
		}
		soloWaits = true
		isFirst := !m.atLevel(feature.SoloTurns) || h.queue.startsBefore(h.exclusive, shared)
		if c := (taskCandidate{h.queue, h.exclusive, h.index}); isFirst && m.startsBefore(s, c, solo) {
			solo = c
		}
	}
	return best, solo, soloWaits, makeRoom
}

// firstInPool returns the first task of a pool that may run beside others in the session, and the
// first that must run alone, among the classes that the session runs.
func (m *Machine) firstInPool(s *sessionState, q *queueState, p *readyPool) (firstShared, firstExclusive index.Key) {
	held := m.admission.starts.newTaskHoldReason(q) != NotHeld
	switch c := p.recent; {
	case p.tasks == 0:
		return firstShared, firstExclusive
	case held:
	case len(p.inUse) == 1:
		if s.capabilities.Runs(c.class.Class) {
			return q.first(&c.shared), q.first(&c.exclusive)
		}
		return firstShared, firstExclusive
	case s.capabilities == nil:
		return q.firstIn(&p.shared), q.firstIn(&p.exclusive)
	case !s.capabilities.hasFewerClassesThan(&p.classIndex):
		reads := len(p.inUse) / classesPerRead
		shared, foundShared := m.firstRunnable(s, q, &p.shared, reads)
		exclusive, foundExclusive := m.firstRunnable(s, q, &p.exclusive, reads)
		if foundShared && foundExclusive {
			return shared, exclusive
		}
	}
	for c := range p.runnableClasses(s.capabilities, held) {
		firstShared = q.earlier(q.first(&c.shared), firstShared)
		firstExclusive = q.earlier(q.first(&c.exclusive), firstExclusive)
	}
	return firstShared, firstExclusive
}

// classesPerRead is how many classes can be looked at in the time that reading a task takes.
const classesPerRead = 16

// firstRunnable is queueState.firstIn for a merged list and a session that does not run everything. It has to read
// tasks for their classes, and gives up if it would need more than so many reads (S36).
func (m *Machine) firstRunnable(s *sessionState, q *queueState, merged *index.Sorted, reads int) (best index.Key, found bool) {
	it, ok := merged.First()
	for ; ok; reads-- {
		if reads == 0 {
			return best, false
		}
		if !s.capabilities.Runs(m.tasks.Head(it.ID).Class()) {
			it, ok = merged.Next(index.Key{Priority: it.Priority, At: it.At, ID: it.ID + 1})
			continue
		}
		best = q.earlier(it, best)
		if q.ageing == 0 {
			break
		}
		it, ok = merged.NextPriority(it)
	}
	return best, true
}

// startsBefore reports whether a comes before b. With equal weights, queues are served as one: by
// priority, raised by ageing, then by the time of eligibility. With unequal weights, the queue
// that was served least in proportion to its weight comes first.
func (m *Machine) startsBefore(s *sessionState, a, b taskCandidate) bool {
	switch {
	case a.queue == nil || b.queue == nil:
		return a.queue != nil
	case base.Mutated("M13") && a.queue != b.queue:
		for _, q := range m.queueStates { // order-free: in no product, see mutated
			if q == a.queue || q == b.queue {
				return q == a.queue
			}
		}
	case a.queue == b.queue:
		return a.queue.startsBefore(a.task, b.task)
	case s.weighted:
		if x, y := s.rec.queueTurn(a.index), s.rec.queueTurn(b.index); x != y {
			return x < y
		}
		return a.index < b.index
	}
	if x, y := a.queue.agedPriority(a.task, m.now), b.queue.agedPriority(b.task, m.now); x != y {
		return x > y
	}
	if x, y := m.eligibleSince(a.queue, a.task), m.eligibleSince(b.queue, b.task); x != y {
		return x < y
	}
	return a.task.ID < b.task.ID
}

// eligibleSince returns when a task of a ready list became eligible.
func (m *Machine) eligibleSince(q *queueState, it index.Key) int64 {
	if !q.fairShare || it.ID == 0 {
		return it.At
	}
	return m.tasks.Head(it.ID).EligibleAt
}

// queueStride is how far the turn of a queue of weight 1 advances with each task.
const queueStride = 1 << 20

// queueTurn returns when it is a queue's turn, on the session's own scale: the least comes first. A
// queue that had no tasks for a while does not catch up.
func (rec *sessionRecord) queueTurn(queueIndex int) uint64 {
	if base.Mutated("W5") {
		return rec.served[queueIndex]
	}
	return max(rec.served[queueIndex], rec.servedAll)
}

// chargeStart accounts for a start: one token of the queue and of the task's key, one turn of that
// key, and one of the session.
func (m *Machine) chargeStart(s *sessionState, c taskCandidate, t *Task) {
	m.takeTurn(c.queue, t)
	m.takeKeyToken(c.queue, t)
	if c.queue.rate.interval != 0 {
		m.takeRateToken(c.queue)
	}
	if s.weighted {
		rec := m.sessions.edit(s)
		at := rec.queueTurn(c.index)
		rec.servedAll = at
		rec.served[c.index] = at + queueStride/uint64(min(rec.Queues[c.index].Weight, queueStride))
	}
}

// Demand returns what a queue could start now in sessions with this ability, and how many unfinished
// tasks it has. A queue that does not exist yet has room.
func (m *Machine) Demand(queue string, a *Capabilities) Demand {
	q := m.queueStates[queue]
	if q == nil {
		return Demand{Room: math.MaxInt}
	}
	d := Demand{
		Ready: q.eligible, Restricted: q.restricted, Room: m.allowedStarts(q), Gains: q.gains,
		Unfinished: q.unfinishedCount(), Avoiding: q.avoidingPools > 0,
	}
	if a != nil {
		d.Ready += q.unrestricted.countEligible(a, false) - q.unrestricted.eligible
		if d.Ready == 0 && d.Unfinished == q.counts[Ready] {
			d.Unfinished -= q.countNotRunnable(a)
		}
	}
	if m.admission.starts.newTaskHoldReason(q) != NotHeld { // at most so many, since Assignable decides
		d.Ready = min(d.Ready, q.eligible-m.countHeldTasks(q))
		d.Restricted = min(d.Restricted, d.Ready)
	}
	return d
}

// countNotRunnable returns how many ready tasks of the queue are of classes that a does not run.
func (q *queueState) countNotRunnable(a *Capabilities) int64 {
	n := q.unrestricted.countNotRunnable(a)
	for _, p := range q.pools { // order-free: the sum
		n += p.countNotRunnable(a)
	}
	return int64(n)
}

// Assignable returns how many tasks, at most limit, an Assign for this session would give it now.
// It costs O(queues of the session · log n), whatever the backlog. The result may be too high
// while a task waits that may only run alone, where tasks of one concurrency key require different
// labels, and where tasks need different amounts. It is 1 when all that the Assign would do is to
// clear the session for a task that runs alone, or to begin or end making room for a large one. It is
// positive exactly when an Assign would change something.
func (m *Machine) Assignable(session uint64, limit int) int {
	s := m.sessions.states[session]
	if s == nil {
		return 0
	}
	freeSlots := max(min(limit, s.freeSlots()), 0)
	if freeSlots == 0 {
		return 0
	}
	best, solo, soloWaits, makeRoom := m.findCandidates(s, m.appendQueueHeads(s, make([]queueHead, 0, 4)))
	minResult := int(base.Bit(makeRoom != roomTarget{s.rec.MakesRoom, s.rec.RoomFor}))
	switch {
	case !soloWaits:
	case s.held.Len() == 0 && m.startsBefore(s, solo, best):
		return 1
	case s.held.Len() == 0:
	case s.rec.Clearing:
		return minResult
	case m.startsBefore(s, solo, best) && !m.sessions.isClearingFor(solo.queue):
		return 1
	}
	if best.queue == nil {
		return minResult
	}
	return max(min(m.countMatching(s, freeSlots, makeRoom.on && !m.atLevel(feature.Reservations)), freeSlots), minResult)
}

// countMatching counts the tasks that may run beside others in the session, until there are
// enough. With evictUntilFits, those that need amounts do not count.
func (m *Machine) countMatching(s *sessionState, enough int, makeRoom bool) int {
	n := 0
	for i, q := range s.queues {
		if q == nil {
			q = m.queueStates[s.rec.Queues[i].Queue]
		}
		if q == nil || q.eligible == 0 {
			continue
		}
		held := m.admission.starts.newTaskHoldReason(q) != NotHeld
		matching := q.unrestricted.countEligible(s.capabilities, held)
		q.forEachMatchingPool(s, func(p *readyPool) {
			switch {
			case len(p.needs) == 0:
				matching += p.countEligible(s.capabilities, held)
			case !makeRoom:
				matching += s.countFitting(p.needs, p.countEligible(s.capabilities, held))
			}
		})
		if matching > 0 {
			n += min(matching, m.allowedStarts(q))
		}
		if n >= enough {
			break
		}
	}
	return n
}
