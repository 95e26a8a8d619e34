package cluster

import (
	"context"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
)

// queueBatchSize is how many queues EachQueue reads each time it locks the state. A cluster may
// have a hundred thousand queues.
const queueBatchSize = 1000

// stateReader is the part of Node that EachQueue uses.
type stateReader interface {
	Read(context.Context, leader.ReadOptions, func(*fsm.Machine)) (leader.Position, error)
}

// EachQueue calls f for every queue in this master's state, in order of name. Entries may be
// applied during the iteration, so the queues are not a consistent snapshot.
func EachQueue(n stateReader, f func(*fsm.Queue)) {
	last := ""
	for more := true; more; {
		queues := make([]*fsm.Queue, 0, queueBatchSize)
		// A stale read cannot fail on a running node. On a stopped node, it yields no queues.
		_, _ = n.Read(context.Background(), leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) {
			for q := range m.QueuesAfter(last) {
				queues = append(queues, q)
				if len(queues) == queueBatchSize {
					return
				}
			}
		})
		for _, q := range queues {
			f(q)
			last = q.Name
		}
		more = len(queues) == queueBatchSize
	}
}
