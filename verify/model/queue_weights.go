package model

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// baseStride is how far the start of a task advances the virtual time of a queue with weight 1, in
// stride scheduling. It is divided by the queue's weight with integer arithmetic, so that all
// masters round alike.
const baseStride = 1 << 20

// queueShares implements stride scheduling among a session's queues. The queue with the lowest
// virtual time comes first. A queue that had no tasks for a while does not catch up, because its
// time is raised to lastServedTime, that of the queue that was served last. virtualTimes is nil if
// the queues' weights are equal.
type queueShares struct {
	virtualTimes   map[string]uint64
	lastServedTime uint64
	drifts         pairDrifts
}

// pairDrifts measures fairness between pairs of queues, or pairs of concurrency keys. For each pair
// it tracks how far the first member is ahead of the second in starting tasks. Each start counts as
// much as the other member's weight, and the count restarts when a member has no task to start.
//
// The fairness guarantee is defined in these terms, independently of the scheduling algorithm.
type pairDrifts map[[2]string]*drift

type drift struct{ current, low, high int64 }

// recordStart updates a pair of queues or keys, whose weights are x and y, when the one named
// started starts a task. bothReady tells whether both members could have started a task. If not,
// the pair's count is reset.
//
// It reports whether the pair is still treated fairly. That means that neither member is ahead of
// its weighted share by more than one start of each member.
func (d pairDrifts) recordStart(pair [2]string, x, y int64, started string, bothReady bool) bool {
	if pair[0] >= pair[1] {
		return true
	}
	if !bothReady || d[pair] == nil {
		d[pair] = new(drift)
	}
	if !bothReady {
		return true
	}
	l := d[pair]
	switch started {
	case pair[0]:
		l.current += y
	case pair[1]:
		l.current -= x
	}
	l.low, l.high = min(l.low, l.current), max(l.high, l.current)
	return l.high-l.low <= x+y
}

// setQueues restarts the measurement of fairness if the session's queues have changed. Each
// remaining queue keeps its virtual time.
func (qs *queueShares) setQueues(oldQueues, queues []*fsmpb.QueueWeight) {
	if slices.EqualFunc(oldQueues, queues, func(a, b *fsmpb.QueueWeight) bool { return proto.Equal(a, b) }) {
		return
	}
	qs.drifts = make(pairDrifts)
	if !slices.ContainsFunc(queues, func(q *fsmpb.QueueWeight) bool { return q.GetWeight() != queues[0].GetWeight() }) {
		qs.virtualTimes, qs.lastServedTime = nil, 0
		return
	}
	old := qs.virtualTimes
	qs.virtualTimes = make(map[string]uint64)
	for _, q := range queues {
		qs.virtualTimes[q.GetQueue()] = old[q.GetQueue()]
	}
}

// comesFirst reports whether queue a is served before queue b. In a tie, the earlier queue in the
// session's list wins.
func (qs *queueShares) comesFirst(queues []*fsmpb.QueueWeight, a, b string) bool {
	x, y := max(qs.virtualTimes[a], qs.lastServedTime), max(qs.virtualTimes[b], qs.lastServedTime)
	if x != y {
		return x < y
	}
	return slices.IndexFunc(queues, func(q *fsmpb.QueueWeight) bool { return q.GetQueue() == a || q.GetQueue() == b }) ==
		slices.IndexFunc(queues, func(q *fsmpb.QueueWeight) bool { return q.GetQueue() == a })
}

// chargeStart advances the virtual time of the queue whose task is about to start, and checks that
// the session respects its queues' weights (S9). While two queues both have tasks, neither may get
// ahead of its weighted share by more than one start of each queue.
func (m *Machine) chargeStart(s *session, t *Task, mayStart func(*Task) bool) {
	qs := &s.shares
	if qs.virtualTimes == nil {
		return
	}
	ready := make(map[string]bool)
	for _, q := range s.queues {
		ready[q.GetQueue()] = q.GetQueue() == t.Queue ||
			m.nextTask(s, func(o *Task) bool { return o.Queue == q.GetQueue() && mayStart(o) }) != nil
	}
	for _, q := range s.queues {
		if q.GetQueue() == t.Queue {
			qs.lastServedTime = max(qs.virtualTimes[t.Queue], qs.lastServedTime)
			qs.virtualTimes[t.Queue] = qs.lastServedTime + baseStride/uint64(min(q.GetWeight(), baseStride))
		}
		for _, o := range s.queues {
			pair := [2]string{q.GetQueue(), o.GetQueue()}
			x := int64(q.GetWeight())
			y := int64(o.GetWeight())
			if !qs.drifts.recordStart(pair, x, y, t.Queue, ready[pair[0]] && ready[pair[1]]) {
				violatef("S9", "a session with weights %d for %s and %d for %s starts task after task of %s", x, pair[0], y, pair[1], t.Queue)
			}
		}
	}
}
