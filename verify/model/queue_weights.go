package model

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// baseStride is how far each start advances the pass of a queue with weight 1. The stride is
// divided by the weight with integer arithmetic, so that all masters round alike.
const baseStride = 1 << 20

// queueShares implements stride scheduling among a session's queues. pass is nil if their weights
// are equal. The queue with the lowest pass comes first. A queue that had no tasks for a while does
// not catch up, because its pass is raised to lastServedTime, the pass of the queue that was served last.
type queueShares struct {
	virtualTimes   map[string]uint64
	lastServedTime uint64
	drifts         pairDrifts
}

// pairDrifts tracks, for pairs of queues or of concurrency keys, how far the first is ahead of the
// second. It covers the starts since both have had tasks continuously, and multiplies each start by
// the other member's weight. The fairness guarantee is defined in these terms, independently of the
// scheduling algorithm.
type pairDrifts map[[2]string]*drift

type drift struct{ current, low, high int64 }

// recordStart records a start for a pair with the weights x and y. bothReady tells whether both
// members could have started a task. If not, the pair's drift is reset. It reports whether neither
// member is ahead of its share by more than one start of each.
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

// setQueues resets the drifts if the session's queues have changed. Each remaining queue keeps its
// pass.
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

// chargeStart records that a task is about to start, and checks the weights. While two queues both
// have tasks, neither may get ahead of its share by more than one start of each (S9).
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
