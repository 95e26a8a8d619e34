package leader

import (
	"slices"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// dispatcher decides how many tasks to ask for, and for which consumer; the state machine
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
type dispatcher struct {
	queues             map[string][]*queueDemand // by name, one for each ability
	planned            []*consumer               // consumers with a plan for the next entry
	applySeq           uint64                    // number of the apply: marks what it has changed
	changedQueues      []*queueDemand            // by this apply
	lastChangedQueue   string                    // the queue whose demands were marked last,
	lastChangedSeq     uint64                    // and by which apply
	consumersToRecheck []*consumer               // their free slots may have changed in this apply
	queuesToSpread     []*queueDemand            // to be spread when the next entry's assignments are made
	queuesToRecheck    []*queueDemand            // not every consumer has been tried
	streamsToFlush     []*Stream
	exitWhenDone       map[*consumer]struct{} // consumers to be told when nothing is left for them
}

func (d *dispatcher) init() {
	d.queues = make(map[string][]*queueDemand)
	d.exitWhenDone = make(map[*consumer]struct{})
}

// getOrCreateDemand returns the demand of a queue for an ability and creates it for the first
// consumer.
func (l *leadership) getOrCreateDemand(m *fsm.Machine, name string, a *fsm.Capabilities) *queueDemand {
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

// dropIfUnused forgets a demand that has no consumers and nothing in flight.
func (l *leadership) dropIfUnused(q *queueDemand) {
	if q.consumers > 0 || q.incoming > 0 || q.reserved > 0 || q.needsRecheck {
		return
	}
	remaining := slices.DeleteFunc(l.queues[q.name], func(other *queueDemand) bool { return other == q })
	if len(remaining) == 0 {
		delete(l.queues, q.name)
	} else {
		l.queues[q.name] = remaining
	}
}

// markQueueChanged notes that this apply changed a queue, if the queue has consumers.
func (l *leadership) markQueueChanged(name string) {
	if l.lastChangedSeq == l.applySeq && l.lastChangedQueue == name {
		return
	}
	l.lastChangedSeq, l.lastChangedQueue = l.applySeq, name
	for _, q := range l.queues[name] {
		l.markDemandChanged(q)
	}
}

func (l *leadership) markDemandChanged(q *queueDemand) {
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
		q := l.getOrCreateDemand(m, w.Queue, ability)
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
		l.dropIfUnused(q)
	}
	c.subscriptions = nil
}

// resubscribe moves a consumer whose session has refused a task: it can run less now.
func (l *leadership) resubscribe(m *fsm.Machine, c *consumer) {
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
	c.plan, c.planned, c.targetPlanned = nil, 0, false
}

// updateRoundRobins adds the consumer's subscriptions to the round robins if it has a free
// slot, and removes them if not.
func (l *leadership) updateRoundRobins(c *consumer) {
	hasFreeSlot := c.freeSlots() > 0
	if len(c.subscriptions) == 0 || hasFreeSlot == (c.subscriptions[0].next != nil) { // all are in, or none
		return
	}
	for i := range c.subscriptions {
		if s := &c.subscriptions[i]; hasFreeSlot {
			s.roundRobin().pushBack(s)
		} else {
			s.roundRobin().remove(s)
		}
	}
}

// reserveTasks plans n tasks of a queue for a consumer.
func (l *leadership) reserveTasks(c *consumer, q *queueDemand, n int) {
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

// releaseReservation releases what an Assign in flight had reserved.
func (l *leadership) releaseReservation(r *reservation) {
	r.consumer.reserved -= r.n
	if r.target {
		r.consumer.targetInFlight = false
	}
	for _, tc := range r.queues {
		tc.queue.reserved -= tc.n
		l.markDemandChanged(tc.queue) // the tasks may have come from another queue
		l.dropIfUnused(tc.queue)
	}
	if !r.consumer.removed {
		l.updateRoundRobins(r.consumer)
		l.recheckConsumer(r.consumer)
	}
}

// expectSubmitted notes how many tasks the queues get from a submit that goes into the log
// now.
func (l *leadership) expectSubmitted(specs []*fsmpb.TaskSpec) []taskCount {
	var counts []taskCount
	for i := 0; i < len(specs); {
		spec, n := specs[i], 1
		for i++; i < len(specs) && haveSameConsumers(specs[i], spec); i++ {
			n++
		}
		if !isUnconstrained(spec) {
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
			if q.submitIndex >= len(counts) || counts[q.submitIndex].queue != q {
				q.submitIndex, counts = len(counts), append(counts, taskCount{queue: q})
			}
			counts[q.submitIndex].n += n
		}
	}
	for _, tc := range counts {
		tc.queue.incoming += tc.n
		if tc.queue.streams.n > 0 {
			l.spreadLater(tc.queue)
		}
	}
	return counts
}

// haveSameConsumers reports whether two plain tasks are for the same consumers.
func haveSameConsumers(a, b *fsmpb.TaskSpec) bool {
	return a.GetQueue() == b.GetQueue() && a.GetKind() == b.GetKind() && a.GetProgram() == b.GetProgram() && isUnconstrained(a) && isUnconstrained(b)
}

// isUnconstrained reports whether a task is ready at once and needs no labels and amounts.
func isUnconstrained(spec *fsmpb.TaskSpec) bool {
	return spec.GetRunAt() == 0 && spec.GetDelay() == 0 && spec.GetBroadcast() == nil &&
		len(spec.GetRequire())+len(spec.GetNeeds())+len(spec.GetAfter())+len(spec.GetAfterItems()) == 0
}

// spreadLater has the queue's tasks spread when the entry's assignments are made.
func (l *leadership) spreadLater(q *queueDemand) {
	if !q.needsSpread {
		q.needsSpread = true
		l.queuesToSpread = append(l.queuesToSpread, q)
	}
}

// addAssigns fills the rest of the entry with assignments: those planned before, and those
// that this entry's own submits and reports make possible (same-entry assignment).
func (l *leadership) addAssigns(d *entryDraft) {
	budget := fsm.MaxTransitions - d.transitions
	for _, c := range l.planned {
		budget -= c.planned
	}
	for _, q := range l.queuesToSpread {
		q.needsSpread = false
		budget -= l.spreadTasks(q, min(q.unreserved(true), budget))
	}
	clear(l.queuesToSpread)
	l.queuesToSpread = l.queuesToSpread[:0]
	postponed := l.planned[:0]
	for _, c := range l.planned {
		switch {
		case c.planned == 0 && !c.targetPlanned: // removed or dropped
		case d.transitions+c.planned > fsm.MaxTransitions && d.transitions > 0:
			postponed = append(postponed, c)
		default:
			l.addAssign(d, c)
		}
	}
	clear(l.planned[len(postponed):])
	l.planned = postponed
}

func (l *leadership) addAssign(d *entryDraft, c *consumer) {
	cmd := &fsmpb.Command{
		Principal: l.principal,
		Kind:      &fsmpb.Command_Assign{Assign: &fsmpb.Assign{Session: c.session, N: uint32(c.planned)}},
	}
	l.commandsByPhase[phaseAssign] = append(l.commandsByPhase[phaseAssign], entryCommand{cmd: cmd, reservation: reservation{consumer: c, n: c.planned, target: c.targetPlanned, queues: c.plan}})
	d.add(maxAssignBytes+len(l.principal), c.planned+1)
	c.plan, c.planned = nil, 0
	c.targetPlanned, c.targetInFlight = false, c.targetInFlight || c.targetPlanned
	l.e.counters.assigns.Add(1)
}

// spreadTasks plans n tasks of a queue evenly over the streams with free slots, in turns, and
// returns how many it could plan.
func (l *leadership) spreadTasks(q *queueDemand, n int) int {
	remaining := n
	for remaining > 0 && q.streams.n > 0 {
		k := q.streams.n
		perConsumer := max((remaining+k-1)/k, 1)
		for ; k > 0 && remaining > 0 && q.streams.n > 0; k-- {
			c := q.streams.rotate().consumer
			count := min(perConsumer, remaining, c.freeSlots())
			l.reserveTasks(c, q, count)
			remaining -= count
		}
	}
	return max(n, 0) - max(remaining, 0)
}
