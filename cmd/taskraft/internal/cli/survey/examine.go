package survey

import (
	"context"
	"sync"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	// stallTimeout is how long a lagging follower may go without applying an entry before it counts
	// as stalled.
	stallTimeout = 3 * time.Second
	// stallPollInterval is how often the applied index of a lagging follower is polled.
	stallPollInterval = 50 * time.Millisecond
)

// Examine finds the faults that a master's status does not show. It asks each master which other
// masters it can reach, and checks whether lagging followers make progress. It returns the members
// as the leader sees them.
func (v *Cluster) Examine(ctx context.Context, c *client.Client) (members []*taskraftv1.Member) {
	var wg sync.WaitGroup
	for _, m := range v.Masters {
		if m.Answer != nil {
			wg.Go(func() { m.examine(ctx, c) })
		}
	}
	wg.Wait()
	for _, m := range v.Masters {
		if m.Name == v.Leader && m.Answer.GetServing() {
			members = m.Sees
		}
	}
	return members
}

func (m *Master) examine(ctx context.Context, c *client.Client) {
	callCtx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	var err error
	if m.Sees, err = c.MembersSeenBy(callCtx, m.Address); err != nil {
		m.Answer, m.Error = nil, ShortError(err, queryTimeout)
		return
	}
	m.Stalled = m.Lag > 0 && !indexAdvances(ctx, m.Answer.GetAppliedIndex(), func(ctx context.Context) uint64 {
		return QueryMaster(ctx, c, m.Address).Answer.GetAppliedIndex()
	})
}

// indexAdvances polls index, and reports whether it grows beyond from within stallTimeout.
func indexAdvances(ctx context.Context, from uint64, index func(context.Context) uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, stallTimeout)
	defer cancel()
	for index(ctx) <= from {
		select {
		case <-time.After(stallPollInterval):
		case <-ctx.Done():
			return false
		}
	}
	return true
}
