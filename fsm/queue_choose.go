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

// candidate is the first task of a queue for a session; a nil queue means none.
type candidate struct {
	queue *queueState
	task  index.Key
	index int // of the queue in the session's list
}

// queueHead holds the first tasks of one queue for a session: the one that may run beside others,
// and the one that must run alone. Of tasks that need amounts, it has the first that fits and the
// first that does not.
type queueHead struct {
	queue         *queueState
	beside, alone index.Key
	index         int // of the queue in the session's list
	fits, large   index.Key
}

// findHead looks up the first tasks of the head's queue for a session.
func (m *Machine) findHead(s *sessionState, h *queueHead) {
	q := h.queue
	h.beside, h.alone, h.fits, h.large = index.Key{}, index.Key{}, index.Key{}, index.Key{}
	if q.eligible == 0 {
		return
	}
	open := m.mayStartIn(s, q)
	if !open && !(len(s.rec.Has) > 0 && m.atLevel(feature.Reservations) && m.opensSoon(q)) {
		return
	}
	h.beside, h.alone = m.firstFor(s, q, &q.unrestricted)
	q.eachMatchingPool(s, func(p *pool) {
		x, y := m.firstFor(s, q, p)
		h.alone = q.earlier(y, h.alone)
		switch {
		case len(p.needs) == 0:
			h.beside = q.earlier(x, h.beside)
		case s.fitting(p.needs, 1) > 0:
			h.fits = q.earlier(x, h.fits)
		default:
			h.large = q.earlier(x, h.large)
		}
	})
	if !open { // only a reservation can begin
		h.beside, h.alone, h.fits = index.Key{}, index.Key{}, index.Key{}
	}
}

// heads appends the first tasks of those of the session's queues that have any.
func (m *Machine) heads(s *sessionState, to []queueHead) []queueHead {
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

// candidates returns the first task of the session's queues that may run beside others, and the
// first that must run alone and leads its queue. soloWaits says whether any task waits to run alone.
// With makeRoom, tasks that need amounts are held back for a larger one.
//
// The tasks of one queue are compared first. Keys take turns within a queue while age decides between
// queues, so one pass over all tasks could pick a key out of turn (S24).
func (m *Machine) candidates(s *sessionState, heads []queueHead) (best, solo candidate, soloWaits bool, makeRoom makingRoom) {
	shares := len(s.rec.Has) > 0
	var reserved reservation
	switch {
	case !shares:
	case m.atLevel(feature.Reservations):
		if reserved = m.reservationOf(s); reserved.queue == nil {
			reserved = m.newReservation(s, heads)
		}
		makeRoom = makingRoom{reserved.queue != nil, reserved.task.ID}
	default:
		makeRoom.on = m.shouldMakeRoom(s, heads)
	}
	reservedNext := shares && m.reservedIsNext(s, heads, reserved)
	for i := range heads {
		h := &heads[i]
		beside := h.beside
		switch {
		case reservedNext && h.queue == reserved.queue:
			beside = reserved.task
		case reservedNext:
			beside = index.Key{}
		case shares && (!makeRoom.on || m.outranks(s, h, reserved)):
			beside = h.queue.earlier(beside, h.fits)
		}
		if c := (candidate{h.queue, beside, h.index}); beside.ID != 0 && m.startsBefore(s, c, best) {
			best = c
		}
		if h.alone.ID == 0 {
			continue
		}
		soloWaits = true
		leads := !m.atLevel(feature.SoloTurns) || h.queue.startsBefore(h.alone, beside)
		if c := (candidate{h.queue, h.alone, h.index}); leads && m.startsBefore(s, c, solo) {
			solo = c
		}
	}
	return best, solo, soloWaits, makeRoom
}

// firstFor returns the first task of a pool that may run beside others in the session, and the
// first that must run alone, among the classes that the session runs.
func (m *Machine) firstFor(s *sessionState, q *queueState, p *pool) (beside, alone index.Key) {
	held := m.admission.starts.holdsNew(q) != NotHeld
	switch c := p.recent; {
	case p.tasks == 0:
		return beside, alone
	case held:
	case len(p.inUse) == 1:
		if s.ability.Runs(c.class.Class) {
			return q.first(&c.shared), q.first(&c.exclusive)
		}
		return beside, alone
	case s.ability == nil:
		return q.firstIn(&p.shared), q.firstIn(&p.exclusive)
	case !s.ability.fewerThan(&p.classes):
		reads := len(p.inUse) / classesPerRead
		shared, foundShared := m.firstRunnable(s, q, &p.shared, reads)
		exclusive, foundExclusive := m.firstRunnable(s, q, &p.exclusive, reads)
		if foundShared && foundExclusive {
			return shared, exclusive
		}
	}
	for c := range p.runnable(s.ability, held) {
		beside = q.earlier(q.first(&c.shared), beside)
		alone = q.earlier(q.first(&c.exclusive), alone)
	}
	return beside, alone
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
		if !s.ability.Runs(m.tasks.Head(it.ID).Class()) {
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
func (m *Machine) startsBefore(s *sessionState, a, b candidate) bool {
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
		if x, y := s.rec.turnOf(a.index), s.rec.turnOf(b.index); x != y {
			return x < y
		}
		return a.index < b.index
	}
	if x, y := a.queue.agedPriority(a.task, m.now), b.queue.agedPriority(b.task, m.now); x != y {
		return x > y
	}
	if x, y := m.waitsSince(a.queue, a.task), m.waitsSince(b.queue, b.task); x != y {
		return x < y
	}
	return a.task.ID < b.task.ID
}

// waitsSince returns when a task of a ready list became eligible.
func (m *Machine) waitsSince(q *queueState, it index.Key) int64 {
	if !q.shares || it.ID == 0 {
		return it.At
	}
	return m.tasks.Head(it.ID).EligibleAt
}

// stride is how far the turn of a queue of weight 1 advances with each task.
const stride = 1 << 20

// turnOf returns when it is a queue's turn, on the session's own scale: the least comes first. A
// queue that had no tasks for a while does not catch up.
func (rec *sessionRecord) turnOf(seat int) uint64 {
	if base.Mutated("W5") {
		return rec.served[seat]
	}
	return max(rec.served[seat], rec.servedAll)
}

// chargeStart accounts for a start: one token of the queue and of the task's key, one turn of that
// key, and one of the session.
func (m *Machine) chargeStart(s *sessionState, c candidate, t *Task) {
	m.takeTurn(c.queue, t)
	m.takeKeyToken(c.queue, t)
	if c.queue.rate.every != 0 {
		m.takeToken(c.queue)
	}
	if s.weighted {
		rec := m.sessions.edit(s)
		at := rec.turnOf(c.index)
		rec.servedAll = at
		rec.served[c.index] = at + stride/uint64(min(rec.Queues[c.index].Weight, stride))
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
		Ready: q.eligible, Restricted: q.restricted, Room: m.room(q), Gains: q.gains,
		Unfinished: q.unfinished(), Avoiding: q.avoidingPools > 0,
	}
	if a != nil {
		d.Ready += q.unrestricted.eligibleFor(a, false) - q.unrestricted.eligible
		if d.Ready == 0 && d.Unfinished == q.counts[Ready] {
			d.Unfinished -= q.notRunnable(a)
		}
	}
	if m.admission.starts.holdsNew(q) != NotHeld { // at most so many, since Assignable decides
		d.Ready = min(d.Ready, q.eligible-m.heldTasks(q))
		d.Restricted = min(d.Restricted, d.Ready)
	}
	return d
}

// notRunnable returns how many ready tasks of the queue are of classes that a does not run.
func (q *queueState) notRunnable(a *Capabilities) int64 {
	n := q.unrestricted.notRunnable(a)
	for _, p := range q.pools { // order-free: the sum
		n += p.notRunnable(a)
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
	room := max(min(limit, s.freeSlots()), 0)
	if room == 0 {
		return 0
	}
	best, solo, soloWaits, makeRoom := m.candidates(s, m.heads(s, make([]queueHead, 0, 4)))
	least := int(base.Bit(makeRoom != makingRoom{s.rec.MakesRoom, s.rec.RoomFor}))
	switch {
	case !soloWaits:
	case s.held.Len() == 0 && m.startsBefore(s, solo, best):
		return 1
	case s.held.Len() == 0:
	case s.rec.Clearing:
		return least
	case m.startsBefore(s, solo, best) && !m.sessions.alreadyClearing(solo.queue):
		return 1
	}
	if best.queue == nil {
		return least
	}
	return max(min(m.countMatching(s, room, makeRoom.on && !m.atLevel(feature.Reservations)), room), least)
}

// countMatching counts the tasks that may run beside others in the session, until there are
// enough. With makeRoom, those that need amounts do not count.
func (m *Machine) countMatching(s *sessionState, enough int, makeRoom bool) int {
	n := 0
	for i, q := range s.queues {
		if q == nil {
			q = m.queueStates[s.rec.Queues[i].Queue]
		}
		if q == nil || q.eligible == 0 {
			continue
		}
		held := m.admission.starts.holdsNew(q) != NotHeld
		of := q.unrestricted.eligibleFor(s.ability, held)
		q.eachMatchingPool(s, func(p *pool) {
			switch {
			case len(p.needs) == 0:
				of += p.eligibleFor(s.ability, held)
			case !makeRoom:
				of += s.fitting(p.needs, p.eligibleFor(s.ability, held))
			}
		})
		if of > 0 {
			n += min(of, m.room(q))
		}
		if n >= enough {
			break
		}
	}
	return n
}
