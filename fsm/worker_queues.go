package fsm

import (
	"math"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// setSessionQueues sets the queues that a session serves. It drops duplicate names, and raises
// weights to at least 1.
func (m *Machine) setSessionQueues(s *sessionState, queues []*fsmpb.QueueWeight) {
	seen := make(map[string]bool, len(queues))
	served := make([]QueueWeight, 0, len(queues))
	for _, q := range queues {
		name := queueName(q.GetQueue())
		if !seen[name] {
			seen[name] = true
			served = append(served, QueueWeight{name, max(q.GetWeight(), 1), q.GetSlots()})
		}
	}
	rec := m.sessions.edit(s)
	old := rec.Queues
	rec.Queues = served
	m.addSessionQueueRefs(served, 1)
	m.addSessionQueueRefs(old, -1)
	s.queues = make([]*queueState, len(served))
	s.detectUnequalWeights()
	rec.carryOverQueueVirtualTimes(old, s.hasUnequalQueueWeights)
	s.resetQueueSlots()
	if s.freeSlotsByQueue != nil {
		for _, id := range s.taskIDByFence.All() {
			s.addFreeQueueSlots(m.tasks.Head(id), -1)
		}
	}
}

// resetQueueSlots sets the free slots of each limited queue, as if the session held no attempts.
func (s *sessionState) resetQueueSlots() {
	s.freeSlotsByQueue = nil
	for _, q := range s.rec.Queues {
		if q.Slots == 0 {
			continue
		}
		if s.freeSlotsByQueue == nil {
			s.freeSlotsByQueue = make(map[string]int)
		}
		s.freeSlotsByQueue[q.Queue] = clampSlots(q.Slots)
	}
}

// addFreeQueueSlots adds n to the free slots of t's queue, if they are limited. The target of a
// broadcast takes none.
func (s *sessionState) addFreeQueueSlots(t *Task, n int) {
	if free, isLimited := s.freeSlotsByQueue[t.Queue]; isLimited && t.Target() == nil {
		s.freeSlotsByQueue[t.Queue] = free + n
	}
}

// freeSlotsIn returns how many more tasks of a queue the session's limit for that queue allows.
func (s *sessionState) freeSlotsIn(q *queueState) int {
	if free, isLimited := s.freeSlotsByQueue[q.rec.name]; isLimited {
		return max(free, 0)
	}
	return math.MaxInt
}

// detectUnequalWeights records whether the weights of the session's queues differ. Equal weights have no
// effect.
func (s *sessionState) detectUnequalWeights() {
	s.hasUnequalQueueWeights = slices.ContainsFunc(s.rec.Queues, func(q QueueWeight) bool { return q.Weight != s.rec.Queues[0].Weight })
}

// carryOverQueueVirtualTimes preserves each queue's progress in the weighted rotation when the
// session's list of queues changes. old is the previous list. A new queue starts neither ahead of
// the others nor behind them.
func (rec *sessionRecord) carryOverQueueVirtualTimes(old []QueueWeight, weighted bool) {
	oldServed := rec.queueVirtualTimes
	rec.queueVirtualTimes = nil
	if !weighted {
		rec.currentVirtualTime = 0
		return
	}
	rec.queueVirtualTimes = make([]uint64, len(rec.Queues))
	for i, q := range rec.Queues {
		j := slices.IndexFunc(old, func(o QueueWeight) bool { return o.Queue == q.Queue })
		if j >= 0 && j < len(oldServed) {
			rec.queueVirtualTimes[i] = oldServed[j]
		}
	}
}
