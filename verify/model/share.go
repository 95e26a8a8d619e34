package model

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// round is how far the turn of a queue of weight 1 advances with each start. With a greater weight
// it advances proportionally less, in whole numbers, so that all masters round alike.
const round = 1 << 20

// queueShares records how far a session has served its queues if their weights differ (nil: they
// are equal). The queue with the earliest turn comes first. A queue that had no tasks for a while
// does not catch up: its turn is not before that of the queue served last.
type queueShares struct {
	turn  map[string]uint64
	last  uint64
	leads leads
}

// leads says for pairs of queues, or of concurrency keys, how far the first is ahead of the second
// since both have had tasks at each start: in starts, each multiplied by the other one's weight. This
// is what the promise is about, whatever the turns are.
type leads map[[2]string]*lead

type lead struct{ now, low, high int64 }

// note notes a start while both of a pair, with the weights x and y, could start something, or not
// both. It reports whether neither has got ahead of its share by more than one start of each.
func (all leads) note(pair [2]string, x, y int64, started string, both bool) bool {
	if pair[0] >= pair[1] {
		return true
	}
	if !both || all[pair] == nil {
		all[pair] = new(lead)
	}
	if !both {
		return true
	}
	l := all[pair]
	switch started {
	case pair[0]:
		l.now += y
	case pair[1]:
		l.now -= x
	}
	l.low, l.high = min(l.low, l.now), max(l.high, l.now)
	return l.high-l.low <= x+y
}

// setQueues starts again when the queues have changed, but keeps how far each remaining queue was
// served.
func (h *queueShares) setQueues(was, queues []*fsmpb.QueueWeight) {
	if slices.EqualFunc(was, queues, func(a, b *fsmpb.QueueWeight) bool { return proto.Equal(a, b) }) {
		return
	}
	h.leads = make(leads)
	if !slices.ContainsFunc(queues, func(q *fsmpb.QueueWeight) bool { return q.GetWeight() != queues[0].GetWeight() }) {
		h.turn, h.last = nil, 0
		return
	}
	old := h.turn
	h.turn = make(map[string]uint64)
	for _, q := range queues {
		h.turn[q.GetQueue()] = old[q.GetQueue()]
	}
}

// sooner reports whether it is the turn of queue a before that of b. If both are due, the first in
// the session's list is.
func (h *queueShares) sooner(queues []*fsmpb.QueueWeight, a, b string) bool {
	x, y := max(h.turn[a], h.last), max(h.turn[b], h.last)
	if x != y {
		return x < y
	}
	return slices.IndexFunc(queues, func(q *fsmpb.QueueWeight) bool { return q.GetQueue() == a || q.GetQueue() == b }) ==
		slices.IndexFunc(queues, func(q *fsmpb.QueueWeight) bool { return q.GetQueue() == a })
}

// chargeStart records that a task is about to start, and checks the weights: while two queues both
// have tasks, neither gets ahead of its share by more than one start of each (S9).
func (m *Machine) chargeStart(s *session, t *Task, beside func(*Task) bool) {
	h := &s.shares
	if h.turn == nil {
		return
	}
	ready := make(map[string]bool)
	for _, q := range s.queues {
		ready[q.GetQueue()] = q.GetQueue() == t.Queue ||
			m.first(s, func(o *Task) bool { return o.Queue == q.GetQueue() && beside(o) }) != nil
	}
	for _, q := range s.queues {
		if q.GetQueue() == t.Queue {
			h.last = max(h.turn[t.Queue], h.last)
			h.turn[t.Queue] = h.last + round/uint64(min(q.GetWeight(), round))
		}
		for _, o := range s.queues {
			pair, x, y := [2]string{q.GetQueue(), o.GetQueue()}, int64(q.GetWeight()), int64(o.GetWeight())
			if !h.leads.note(pair, x, y, t.Queue, ready[pair[0]] && ready[pair[1]]) {
				breach("S9", "a session with weights %d for %s and %d for %s starts task after task of %s", x, pair[0], y, pair[1], t.Queue)
			}
		}
	}
}
