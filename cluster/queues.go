package cluster

import (
	"context"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
)

// queueBatchSize are read while the table is locked. There may be a hundred thousand.
const queueBatchSize = 1000

// stateReader is what EachQueue needs of a Node.
type stateReader interface {
	Read(context.Context, leader.ReadOptions, func(*fsm.Machine)) (leader.Position, error)
}

// EachQueue calls f with every queue of this master's table, by name. Entries are applied in
// between.
func EachQueue(n stateReader, f func(*fsm.Queue)) {
	last := ""
	for more := true; more; {
		queues := make([]*fsm.Queue, 0, queueBatchSize)
		// A stale read of a running node cannot fail; of a stopped one there is nothing.
		_, _ = n.Read(context.Background(), leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) {
			for q := range m.QueuesAfter(last) {
				if queues = append(queues, q); len(queues) == queueBatchSize {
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
