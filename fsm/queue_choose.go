package fsm

import (
	"math"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/index"
)

// This file chooses the next task of a session (S9). It considers the session's queues that may
// start tasks. Within those, it considers the tasks whose required labels the session has, whose
// resource requests fit into the session's free resources, and whose concurrency keys are below
// their limits.

// taskCandidate is a task that a session could start next, with its queue. A nil queue means that
// there is no candidate.
type taskCandidate struct {
	queue *queueState
	task  index.Key
	index int // the queue's position in the session's list of queues
}

// queueHead holds the tasks of one queue that a session could start next, one for each of four
// categories:
//   - shared is the next task that may run concurrently with others;
//   - exclusive is the next task that must run alone;
//   - firstFitting is the next task whose resource requests fit into the session now;
//   - firstTooLarge is the next task whose resource requests do not fit now.
type queueHead struct {
	queue                       *queueState
	shared, exclusive           index.Key
	index                       int // the queue's position in the session's list of queues
	firstFitting, firstTooLarge index.Key
}

// findHead looks up the tasks of h.queue that the session could start next, and stores them in h.
func (m *Machine) findHead(s *sessionState, h *queueHead) {
	q := h.queue
	h.shared = index.Key{}
	h.exclusive = index.Key{}
	h.firstFitting = index.Key{}
	h.firstTooLarge = index.Key{}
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
			h.firstFitting = q.earlier(x, h.firstFitting)
		default:
			h.firstTooLarge = q.earlier(x, h.firstTooLarge)
		}
	})
	// No task can start yet. Keep only firstTooLarge, so that the session can begin to reserve
	// resources for that task.
	if !mayStart {
		h.shared = index.Key{}
		h.exclusive = index.Key{}
		h.firstFitting = index.Key{}
	}
}

// appendQueueHeads appends one queueHead, with the tasks that could start next, for each of the
// session's queues that has eligible tasks.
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

// findCandidates chooses among the next tasks of a session's queues, which heads lists. It returns
// these values:
//   - best is the next task that may run concurrently with others.
//   - solo is the next task that must run alone, among those that are first in their queues.
//   - soloWaits reports whether any task waits to run alone.
//   - makeRoom specifies whether tasks that request resources are held back in favour of a larger
//     task.
//
// It first picks a task within each queue, and then compares the queues. Within a queue,
// concurrency keys take turns, whereas age decides between queues. A single pass over all tasks
// could therefore pick a key out of turn (S24).
func (m *Machine) findCandidates(s *sessionState, heads []queueHead) (best, solo taskCandidate, soloWaits bool, makeRoom reservationSetting) {
	hasResources := len(s.rec.Has) > 0
	var reserved reservation
	switch {
	case !hasResources:
	case m.atLevel(feature.Reservations):
		reserved = m.currentReservation(s)
		if reserved.queue == nil {
			reserved = m.newReservation(s, heads)
		}
		makeRoom = reservationSetting{reserved.queue != nil, reserved.task.ID}
	default:
		makeRoom.on = m.shouldReserveResources(s, heads)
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
			shared = h.queue.earlier(shared, h.firstFitting)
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

// firstInPool returns the next tasks that the session can run from p, which holds ready tasks with
// the same required labels and resources. firstShared may run concurrently with other tasks, and
// firstExclusive must run alone.
func (m *Machine) firstInPool(s *sessionState, q *queueState, p *readyPool) (firstShared, firstExclusive index.Key) {
	held := m.admission.startLimits.newTaskHoldReason(q) != NotHeld
	switch c := p.recent; {
	case p.tasks == 0:
		return firstShared, firstExclusive
	case held:
	case len(p.inUse) == 1:
		if s.capabilities.Runs(c.class.Class) {
			return q.firstReady(&c.shared), q.firstReady(&c.exclusive)
		}
		return firstShared, firstExclusive
	case s.capabilities == nil:
		return q.firstIn(&p.shared), q.firstIn(&p.exclusive)
	case !s.capabilities.hasFewerClassesThan(&p.classIndex):
		reads := len(p.inUse) / classChecksPerTaskRead
		shared, foundShared := m.firstRunnable(s, q, &p.shared, reads)
		exclusive, foundExclusive := m.firstRunnable(s, q, &p.exclusive, reads)
		if foundShared && foundExclusive {
			return shared, exclusive
		}
	}
	for c := range p.runnableClasses(s.capabilities, held) {
		firstShared = q.earlier(q.firstReady(&c.shared), firstShared)
		firstExclusive = q.earlier(q.firstReady(&c.exclusive), firstExclusive)
	}
	return firstShared, firstExclusive
}

// classChecksPerTaskRead is the number of classes that can be examined in the time that it takes to read
// one task.
const classChecksPerTaskRead = 16

// firstRunnable returns the next task in merged that the session has the capabilities to run.
// merged is one of the lists in which a classIndex combines the next tasks of all its classes.
// firstRunnable has to read each task to learn which capabilities it needs. To bound the work of an
// entry (S36), it gives up and returns false after the given number of reads.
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

// startsBefore reports whether a starts before b in the session. If the session's queues have equal
// weights, they are served like one queue: by priority, as raised by ageing, and then by eligible
// time. With unequal weights, the queue that has been served least in proportion to its weight
// comes first.
func (m *Machine) startsBefore(s *sessionState, a, b taskCandidate) bool {
	switch {
	case a.queue == nil || b.queue == nil:
		return a.queue != nil
	case base.Mutated("M13") && a.queue != b.queue:
		for _, q := range m.queueStates { // order-free: only mutant M13 runs this, to simulate depending on map order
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

// eligibleSince returns the time at which a task in a ready list became eligible.
func (m *Machine) eligibleSince(q *queueState, it index.Key) int64 {
	if !q.fairShare || it.ID == 0 {
		return it.At
	}
	return m.tasks.Head(it.ID).EligibleAt
}

// queueStride is how far each started task advances the turn of a queue with weight 1 (stride
// scheduling).
const queueStride = 1 << 20

// queueTurn returns the virtual time at which the session next serves a queue (stride scheduling).
// The queue with the lowest value is served first. The value is never behind the session's own
// virtual time, so a queue earns no extra starts while it is empty.
func (rec *sessionRecord) queueTurn(queueIndex int) uint64 {
	if base.Mutated("W5") {
		return rec.queueTurns[queueIndex]
	}
	return max(rec.queueTurns[queueIndex], rec.currentTurn)
}

// chargeStart accounts for the start of t. It takes a rate token from the queue and from the task's
// concurrency key. It also records the start for fair scheduling, both among the keys of the queue
// and among the queues of the session.
func (m *Machine) chargeStart(s *sessionState, c taskCandidate, t *Task) {
	m.takeTurn(c.queue, t)
	m.takeKeyToken(c.queue, t)
	if c.queue.rate.interval != 0 {
		m.takeRateToken(c.queue)
	}
	if s.weighted {
		rec := m.sessions.edit(s)
		at := rec.queueTurn(c.index)
		rec.currentTurn = at
		rec.queueTurns[c.index] = at + queueStride/uint64(min(rec.Queues[c.index].Weight, queueStride))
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
		Ready: q.eligible, Restricted: q.restricted, Room: m.allowedStarts(q), Gains: q.eligibleIncreases,
		Unfinished: q.unfinishedCount(), Avoiding: q.avoidingPools > 0,
	}
	if a != nil {
		d.Ready += q.unrestricted.countEligible(a, false) - q.unrestricted.eligible
		if d.Ready == 0 && d.Unfinished == q.counts[Ready] {
			d.Unfinished -= q.countNotRunnable(a)
		}
	}
	// The queue is throttled. Ready only has to be an upper bound on the tasks that can start,
	// because Assignable makes the final decision.
	if m.admission.startLimits.newTaskHoldReason(q) != NotHeld {
		d.Ready = min(d.Ready, q.eligible-m.countHeldTasks(q))
		d.Restricted = min(d.Restricted, d.Ready)
	}
	return d
}

// countNotRunnable returns how many ready tasks of the queue cannot run in a session with the given
// capabilities.
func (q *queueState) countNotRunnable(a *Capabilities) int64 {
	n := q.unrestricted.countNotRunnable(a)
	for _, p := range q.pools { // order-free: the sum
		n += p.countNotRunnable(a)
	}
	return int64(n)
}

// Assignable returns how many tasks, at most limit, an Assign would give to this session now. The
// result is positive exactly when an Assign would change something. It is 1 if the Assign would
// only clear the session for a task that runs alone, or start or stop reserving resources for a
// large task.
//
// The result may be too high while a task waits that must run alone, if tasks of one concurrency
// key require different labels, and if tasks request different resources. The cost is O(queues of
// the session · log n), whatever the backlog.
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
	minResult := int(base.Bit(makeRoom != reservationSetting{s.rec.MakesRoom, s.rec.RoomFor}))
	switch {
	case !soloWaits:
	case s.held.Len() == 0 && m.startsBefore(s, solo, best):
		return 1
	case s.held.Len() == 0:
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

// countMatching counts the tasks that the session could start and that may run concurrently with
// others. It stops once the count reaches enough. makeRoom specifies that the session is saving its
// resources for a large task, in which case tasks that request resources are not counted.
func (m *Machine) countMatching(s *sessionState, enough int, makeRoom bool) int {
	n := 0
	for i, q := range s.queues {
		if q == nil {
			q = m.queueStates[s.rec.Queues[i].Queue]
		}
		if q == nil || q.eligible == 0 {
			continue
		}
		held := m.admission.startLimits.newTaskHoldReason(q) != NotHeld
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
