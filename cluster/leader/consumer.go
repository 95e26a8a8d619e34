package leader

import "github.com/taskraft/taskraft/fsm"

// queueDemand is how many tasks a queue has for the consumers of one ability.
type queueDemand struct {
	name                string
	ability             *fsm.Capabilities
	applied             fsm.Demand // as the table reported it after the last apply
	hasUntriedConsumers bool       // a consumer may match tasks that require labels or amounts: not all have been tried
	incoming            int        // tasks that become ready by submits in flight
	reserved            int        // tasks taken by assignments planned or in flight
	streams, polls      roundRobin
	consumers           int // subscriptions, in a round robin or not
	submitIndex         int // its index in what expectSubmitted returned last, if it is there
	applySeq            uint64
	needsRecheck        bool
	needsSpread         bool
}

// unreserved is how many tasks can be assigned and are not reserved yet; with ahead, tasks
// of submits in flight count as well.
func (q *queueDemand) unreserved(includeIncoming bool) int {
	n := q.applied.Ready
	if includeIncoming {
		n += q.incoming
	}
	return max(min(n, q.applied.Room)-q.reserved, 0)
}

// needsConsumers reports whether to try the consumers one after the other: there are
// unreserved tasks, and not only some that require what no consumer has.
func (q *queueDemand) needsConsumers() bool {
	return q.unreserved(false) > 0 && (q.hasUntriedConsumers || q.applied.Ready-q.applied.Restricted > q.reserved)
}

// consumer is a stream or a waiting poll that can be given tasks.
type consumer struct {
	session        uint64
	stream         *Stream // either this
	poll           *pendingPoll
	slots          int
	held           int // slots in use in the table after the last apply
	reported       int // reports in flight: each frees a slot
	reserved       int // planned or in flight
	plan           []taskCount
	planned        int // the plan's sum
	subscriptions  []subscription
	hadTask        bool // its session has been given a task before
	blocked        bool // it drains, runs a task alone, or its poll is being proposed
	targetPlanned  bool // its plan includes the target of a broadcast
	targetInFlight bool // an Assign for such a target is in flight
	removed        bool
	applySeq       uint64
}

func (c *consumer) freeSlots() int {
	if c.blocked || c.removed {
		return 0
	}
	return max(min(c.slots, c.slots-c.held+c.reported)-c.reserved, 0)
}

// taskCount is a number of tasks of one queue: planned for a consumer, or expected from a
// submit.
type taskCount struct {
	queue *queueDemand
	n     int
}

// reservation is what an Assign in flight may take.
type reservation struct {
	consumer *consumer
	n        int
	target   bool
	queues   []taskCount
}

// subscription connects a consumer with one of its queues.
type subscription struct {
	consumer   *consumer
	queue      *queueDemand
	next, prev *subscription // in the round robin; nil outside
}

// roundRobin holds the subscriptions of consumers with free slots; the one served longest
// ago is first.
type roundRobin struct {
	root subscription
	n    int
}

func (r *roundRobin) pushBack(s *subscription) {
	if r.root.next == nil {
		r.root.next, r.root.prev = &r.root, &r.root
	}
	last := r.root.prev
	s.prev, s.next = last, &r.root
	last.next, r.root.prev = s, s
	r.n++
}

func (r *roundRobin) remove(s *subscription) {
	s.prev.next, s.next.prev = s.next, s.prev
	s.next, s.prev = nil, nil
	r.n--
}

// rotate returns the first subscription and moves it to the end.
func (r *roundRobin) rotate() *subscription {
	s := r.root.next
	r.remove(s)
	r.pushBack(s)
	return s
}

func (s *subscription) roundRobin() *roundRobin {
	if s.consumer.poll != nil {
		return &s.queue.polls
	}
	return &s.queue.streams
}

func (q *queueDemand) refresh(m *fsm.Machine) {
	d := m.Demand(q.name, q.ability)
	if d.Restricted > 0 && (d.Gains != q.applied.Gains || d.Room > q.applied.Room) {
		q.hasUntriedConsumers = true
	}
	q.applied = d
}

// hasExhaustedQueues reports whether the consumer has had a task and its queues have no
// unfinished ones left.
func (c *consumer) hasExhaustedQueues() bool {
	if !c.hadTask {
		return false
	}
	for i := range c.subscriptions {
		if c.subscriptions[i].queue.applied.Unfinished > 0 {
			return false
		}
	}
	return true
}
