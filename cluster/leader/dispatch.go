package leader

import (
	"slices"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// dispatch decides how many tasks to ask for, and for which consumer; the state machine
// decides which tasks. It follows the table through applied, so at every index it knows
// the free slots and the queues with tasks, and it asks the table itself before it
// causes an entry of its own.
//
//	queue name ──► queueDemand ──► roundRobin of subscriptions ──► consumer
//
// A queue has a demand for each ability of its consumers: what they can run. Mostly all
// of them can run the same, so that there is one. A task that consumers of two abilities
// can run counts for both; if both are asked to take it, one of them gets nothing.
//
// A consumer is a stream or a waiting poll. Its subscriptions are in the round robins
// while it has a free slot: the cost of assigning a task does not depend on how many
// workers are idle.
type dispatch struct {
	queues             map[string][]*queueDemand // by name, one for each ability
	planned            []*consumer               // consumers with a plan for the next entry
	applySeq           uint64                    // number of the apply: marks what it has changed
	changedQueues      []*queueDemand            // by this apply
	changedName        string                    // the queue whose demands were marked last,
	changedSeq         uint64                    // and by which apply
	consumersToRecheck []*consumer               // their free slots may have changed in this apply
	queuesToSpread     []*queueDemand            // to be spread when the next entry's assignments are made
	queuesToRecheck    []*queueDemand            // not every consumer has been tried
	streamsToFlush     []*Stream
	exitWhenDone       map[*consumer]struct{} // consumers to be told when nothing is left for them
}

func (d *dispatch) init() {
	d.queues = make(map[string][]*queueDemand)
	d.exitWhenDone = make(map[*consumer]struct{})
}

// queueDemandOf returns the demand of a queue for an ability and creates it for the first
// consumer.
func (l *leadership) queueDemandOf(m *fsm.Machine, name string, a *fsm.Capabilities) *queueDemand {
	i := slices.IndexFunc(l.queues[name], func(q *queueDemand) bool { return q.ability.Key() == a.Key() })
	if i < 0 {
		i = len(l.queues[name])
		l.queues[name] = append(l.queues[name], &queueDemand{name: name, ability: a})
	}
	q := l.queues[name][i]
	if q.consumers == 0 {
		q.refresh(m)
	}
	return q
}

// dropUnused forgets a demand that has no consumers and nothing in flight.
func (l *leadership) dropUnused(q *queueDemand) {
	if q.consumers > 0 || q.incoming > 0 || q.reserved > 0 || q.toRecheck {
		return
	}
	left := slices.DeleteFunc(l.queues[q.name], func(other *queueDemand) bool { return other == q })
	if len(left) == 0 {
		delete(l.queues, q.name)
	} else {
		l.queues[q.name] = left
	}
}

// queueChanged notes that this apply changed a queue, if the queue has consumers.
func (l *leadership) queueChanged(name string) {
	if l.changedSeq == l.applySeq && l.changedName == name {
		return
	}
	l.changedSeq, l.changedName = l.applySeq, name
	for _, q := range l.queues[name] {
		l.markChanged(q)
	}
}

func (l *leadership) markChanged(q *queueDemand) {
	if q.applySeq != l.applySeq {
		q.applySeq = l.applySeq
		l.changedQueues = append(l.changedQueues, q)
	}
}

// recheckConsumer has a consumer checked at the end of this apply: its free slots may have
// changed.
func (l *leadership) recheckConsumer(c *consumer) {
	if c.applySeq != l.applySeq {
		c.applySeq = l.applySeq
		l.consumersToRecheck = append(l.consumersToRecheck, c)
	}
}

// subscribe connects a consumer with its queues.
func (l *leadership) subscribe(m *fsm.Machine, c *consumer, queues []fsm.QueueWeight) {
	c.subscriptions = make([]subscription, len(queues))
	ability := m.Capabilities(c.session)
	for i, w := range queues {
		q := l.queueDemandOf(m, w.Queue, ability)
		q.consumers++
		c.subscriptions[i] = subscription{consumer: c, queue: q}
	}
	l.updateRoundRobins(c)
	l.recheckConsumer(c)
}

// unsubscribe removes a consumer from its queues and drops its plan.
func (l *leadership) unsubscribe(c *consumer) {
	if c.removed {
		return
	}
	c.removed = true
	l.leaveQueues(c)
}

func (l *leadership) leaveQueues(c *consumer) {
	for i := range c.subscriptions {
		if s := &c.subscriptions[i]; s.next != nil {
			s.roundRobin().remove(s)
		}
	}
	l.dropPlan(c)
	for i := range c.subscriptions {
		q := c.subscriptions[i].queue
		q.consumers--
		l.dropUnused(q)
	}
	c.subscriptions = nil
}

// abilityChanged moves a consumer whose session has refused a task: it can run less now.
func (l *leadership) abilityChanged(m *fsm.Machine, c *consumer) {
	if rec := m.Session(c.session); rec != nil && !c.removed {
		l.leaveQueues(c)
		l.subscribe(m, c, rec.Queues)
	}
}

// dropPlan releases what was planned and never proposed: other consumers may have it.
func (l *leadership) dropPlan(c *consumer) {
	for _, tc := range c.plan {
		tc.queue.reserved -= tc.n
		l.recheckQueueNow(tc.queue)
	}
	c.reserved -= c.planned
	c.plan, c.planned, c.target = nil, 0, false
}

// updateRoundRobins adds the consumer's subscriptions to the round robins if it has a free
// slot, and removes them if not.
func (l *leadership) updateRoundRobins(c *consumer) {
	room := c.free() > 0
	if len(c.subscriptions) == 0 || room == (c.subscriptions[0].next != nil) { // all are in, or none
		return
	}
	for i := range c.subscriptions {
		if s := &c.subscriptions[i]; room {
			s.roundRobin().push(s)
		} else {
			s.roundRobin().remove(s)
		}
	}
}

// reserve plans n tasks of a queue for a consumer.
func (l *leadership) reserve(c *consumer, q *queueDemand, n int) {
	q.reserved += n
	if k := len(c.plan); k > 0 && c.plan[k-1].queue == q {
		c.plan[k-1].n += n
	} else {
		c.plan = append(c.plan, taskCount{q, n})
	}
	l.reserveSlots(c, n)
}

func (l *leadership) reserveSlots(c *consumer, n int) {
	l.addPlanned(c)
	c.reserved += n
	c.planned += n
	l.updateRoundRobins(c)
}

// endReservation releases what an Assign in flight had reserved.
func (l *leadership) endReservation(r *reservation) {
	r.consumer.reserved -= r.n
	if r.target {
		r.consumer.targetInFlight = false
	}
	for _, tc := range r.queues {
		tc.queue.reserved -= tc.n
		l.markChanged(tc.queue) // the tasks may have come from another queue
		l.dropUnused(tc.queue)
	}
	if !r.consumer.removed {
		l.updateRoundRobins(r.consumer)
		l.recheckConsumer(r.consumer)
	}
}

// expectSubmitted notes how many tasks the queues get from a submit that goes into the log
// now.
func (l *leadership) expectSubmitted(specs []*fsmpb.TaskSpec) []taskCount {
	var got []taskCount
	for i := 0; i < len(specs); {
		spec, n := specs[i], 1
		for i++; i < len(specs) && alike(specs[i], spec); i++ {
			n++
		}
		if !plain(spec) {
			continue
		}
		name := spec.GetQueue()
		if name == "" {
			name = fsm.DefaultQueue
		}
		class := fsm.Class{Kind: spec.GetKind(), Program: spec.GetProgram()}
		for _, q := range l.queues[name] {
			if !q.ability.Runs(class) {
				continue
			}
			if q.countedAt >= len(got) || got[q.countedAt].queue != q {
				q.countedAt, got = len(got), append(got, taskCount{queue: q})
			}
			got[q.countedAt].n += n
		}
	}
	for _, tc := range got {
		tc.queue.incoming += tc.n
		if tc.queue.push.n > 0 {
			l.spreadLater(tc.queue)
		}
	}
	return got
}

// alike reports whether two plain tasks are for the same consumers.
func alike(a, b *fsmpb.TaskSpec) bool {
	return a.GetQueue() == b.GetQueue() && a.GetKind() == b.GetKind() && a.GetProgram() == b.GetProgram() && plain(a) && plain(b)
}

// plain reports whether a task is ready at once and needs no labels and amounts.
func plain(spec *fsmpb.TaskSpec) bool {
	return spec.GetRunAt() == 0 && spec.GetDelay() == 0 && spec.GetBroadcast() == nil &&
		len(spec.GetRequire())+len(spec.GetNeeds())+len(spec.GetAfter())+len(spec.GetAfterItems()) == 0
}

// spreadLater has the queue's tasks spread when the entry's assignments are made.
func (l *leadership) spreadLater(q *queueDemand) {
	if !q.toSpread {
		q.toSpread = true
		l.queuesToSpread = append(l.queuesToSpread, q)
	}
}

// addAssigns fills the rest of the entry with assignments: those planned before, and those
// that this entry's own submits and reports make possible (same-entry assignment).
func (l *leadership) addAssigns(d *draft) {
	room := fsm.MaxTransitions - d.transitions
	for _, c := range l.planned {
		room -= c.planned
	}
	for _, q := range l.queuesToSpread {
		q.toSpread = false
		room -= l.spread(q, min(q.unreserved(true), room))
	}
	clear(l.queuesToSpread)
	l.queuesToSpread = l.queuesToSpread[:0]
	left := l.planned[:0]
	for _, c := range l.planned {
		switch {
		case c.planned == 0 && !c.target: // removed or dropped
		case d.transitions+c.planned > fsm.MaxTransitions && d.transitions > 0:
			left = append(left, c)
		default:
			l.addAssign(d, c)
		}
	}
	clear(l.planned[len(left):])
	l.planned = left
}

func (l *leadership) addAssign(d *draft, c *consumer) {
	cmd := &fsmpb.Command{
		Principal: l.principal,
		Kind:      &fsmpb.Command_Assign{Assign: &fsmpb.Assign{Session: c.session, N: uint32(c.planned)}},
	}
	l.byClass[classAssign] = append(l.byClass[classAssign], entryCommand{cmd: cmd, reservation: reservation{consumer: c, n: c.planned, target: c.target, queues: c.plan}})
	d.add(assignBytes+len(l.principal), c.planned+1)
	c.plan, c.planned = nil, 0
	c.target, c.targetInFlight = false, c.targetInFlight || c.target
	l.e.count.assigns.Add(1)
}

// spread plans n tasks of a queue evenly over the streams with free slots, in turns, and
// returns how many it could plan.
func (l *leadership) spread(q *queueDemand, n int) int {
	left := n
	for left > 0 && q.push.n > 0 {
		k := q.push.n
		share := max((left+k-1)/k, 1)
		for ; k > 0 && left > 0 && q.push.n > 0; k-- {
			c := q.push.next().consumer
			give := min(share, left, c.free())
			l.reserve(c, q, give)
			left -= give
		}
	}
	return max(n, 0) - max(left, 0)
}
