package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// setSessionQueues sets the session's queues: no name twice, weights ≥ 1.
func (m *Machine) setSessionQueues(s *sessionState, queues []*fsmpb.QueueWeight) {
	seen := make(map[string]bool, len(queues))
	served := make([]QueueWeight, 0, len(queues))
	for _, q := range queues {
		name := queueName(q.GetQueue())
		if !seen[name] {
			seen[name] = true
			served = append(served, QueueWeight{name, max(q.GetWeight(), 1)})
		}
	}
	rec := m.sessions.edit(s)
	old := rec.Queues
	rec.Queues = served
	m.countServedQueues(served, 1)
	m.countServedQueues(old, -1)
	s.queues = make([]*queueState, len(served))
	s.updateWeighted()
	rec.carryOverServed(old, s.weighted)
}

// updateWeighted sets whether the queues' weights differ. Only then do they matter.
func (s *sessionState) updateWeighted() {
	s.weighted = slices.ContainsFunc(s.rec.Queues, func(q QueueWeight) bool { return q.Weight != s.rec.Queues[0].Weight })
}

// carryOverServed keeps how far each queue was served when the session's queues change. A new queue
// starts level with the others.
func (rec *sessionRecord) carryOverServed(old []QueueWeight, weighted bool) {
	oldServed := rec.served
	rec.served = nil
	if !weighted {
		rec.servedAll = 0
		return
	}
	rec.served = make([]uint64, len(rec.Queues))
	for i, q := range rec.Queues {
		j := slices.IndexFunc(old, func(o QueueWeight) bool { return o.Queue == q.Queue })
		if j >= 0 && j < len(oldServed) {
			rec.served[i] = oldServed[j]
		}
	}
}
