package leader

import "github.com/taskraft/taskraft/fsm"

// queueDemand tracks how many tasks of a queue are available to the consumers that share one
// fsm.Capabilities.
type queueDemand struct {
	name         string
	capabilities *fsm.Capabilities
	// stateCounts holds the queue's task counts, as the state machine reported them after the last
	// applied entry.
	stateCounts fsm.Demand
	// mayHaveMatchingConsumer is set if some tasks require labels or resources, and a consumer that has
	// not been tried yet may match them.
	mayHaveMatchingConsumer bool
	incomingTasks           int // tasks that in-flight submits will make ready
	reserved                int // tasks claimed by planned or in-flight assignments
	streams, polls          roundRobin
	consumers               int // number of subscriptions, including those outside the round robins
	// submitIndex is this queue's position in the slice that expectSubmitted last returned. It is
	// valid only if that slice includes the queue.
	submitIndex       int
	lastChangedApply  uint64
	needsRecheck      bool
	needsDistribution bool
}

// unreserved returns how many tasks can be assigned and are not yet reserved. If includeIncoming is
// set, the tasks of in-flight submits count too.
func (q *queueDemand) unreserved(includeIncoming bool) int {
	n := q.stateCounts.Ready
	if includeIncoming {
		n += q.incomingTasks
	}
	return max(min(n, q.stateCounts.Room)-q.reserved, 0)
}

// needsConsumers reports whether the queue has unreserved tasks that some consumer may be able to
// run. It returns false if the only such tasks require labels or resources, and all consumers have
// already been tried.
func (q *queueDemand) needsConsumers() bool {
	return q.unreserved(false) > 0 && (q.mayHaveMatchingConsumer || q.stateCounts.Ready-q.stateCounts.Restricted > q.reserved)
}

// consumer is a stream or a waiting poll that can receive tasks.
type consumer struct {
	session    uint64
	stream     *Stream // exactly one of stream and poll is set
	poll       *pendingPoll
	slots      int
	slotsInUse int // slots in use according to the state after the last apply
	// reportsInFlight counts the worker's task results that are proposed but not yet applied. Each
	// of them will free a slot.
	reportsInFlight int
	reserved        int // slots claimed by planned or in-flight assignments
	plan            []taskCount
	planned         int // slots claimed for the next entry
	subscriptions   []subscription
	wasEverAssigned bool // the session has been assigned a task before
	// assignmentsPaused is set while the worker is draining or runs a task that must run alone. It
	// is also set while a poll waits for the result of the command that it has proposed.
	assignmentsPaused bool
	// broadcastPlanned is set if the next assignment includes a task that a broadcast has created
	// for this worker.
	broadcastPlanned bool
	// broadcastInFlight is set while such an assignment of a broadcast task is proposed but not yet
	// applied.
	broadcastInFlight bool
	removed           bool
	lastQueuedApply   uint64
}

func (c *consumer) freeSlots() int {
	if c.assignmentsPaused || c.removed {
		return 0
	}
	return max(min(c.slots, c.slots-c.slotsInUse+c.reportsInFlight)-c.reserved, 0)
}

// taskCount is a number of tasks in one queue, either planned for a consumer or expected from a
// submit.
type taskCount struct {
	queue *queueDemand
	n     int
}

// reservation records the slots and tasks that an in-flight Assign has claimed.
type reservation struct {
	consumer         *consumer
	n                int
	hasBroadcastTask bool
	queues           []taskCount
}

// subscription links a consumer to one of its queues.
type subscription struct {
	consumer   *consumer
	queue      *queueDemand
	next, prev *subscription // neighbors in the round robin, or nil if not in it
}

// roundRobin is a circular list of the subscriptions whose consumers have free slots. The least
// recently served subscription is first.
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

// rotate moves the first subscription to the back and returns it.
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
	d := m.Demand(q.name, q.capabilities)
	if d.Restricted > 0 && (d.Gains != q.stateCounts.Gains || d.Room > q.stateCounts.Room) {
		q.mayHaveMatchingConsumer = true
	}
	q.stateCounts = d
}

// areQueuesFinished reports whether all tasks in the consumer's queues have finished. It returns
// false until the consumer's session has been assigned at least one task.
func (c *consumer) areQueuesFinished() bool {
	if !c.wasEverAssigned {
		return false
	}
	for i := range c.subscriptions {
		if c.subscriptions[i].queue.stateCounts.Unfinished > 0 {
			return false
		}
	}
	return true
}
