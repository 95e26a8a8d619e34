package cli

import (
	"context"
	"sync"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	// stalledAfter is how long a follower that lacks entries may apply none.
	stalledAfter = 3 * time.Second
	// examineEvery is the pause between two looks at such a follower.
	examineEvery = 50 * time.Millisecond
)

// examine finds the faults that a master's status does not show: it asks each master which others it
// reaches, and watches followers that lag. It returns the members as the leader sees them.
func (v *clusterView) examine(ctx context.Context, c *client.Client) (members []*taskraftv1.Member) {
	var wg sync.WaitGroup
	for _, m := range v.Masters {
		if m.status != nil {
			wg.Go(func() { m.examine(ctx, c) })
		}
	}
	wg.Wait()
	for _, m := range v.Masters {
		if m.Name == v.Leader && m.status.GetServing() {
			members = m.sees
		}
	}
	return members
}

func (m *masterView) examine(ctx context.Context, c *client.Client) {
	asking, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	var err error
	if m.sees, err = c.MembersSeenBy(asking, m.Address); err != nil {
		m.status, m.Error = nil, brief(err, askTimeout)
		return
	}
	m.stalled = m.Lag > 0 && !advances(ctx, m.status.GetAppliedIndex(), func(ctx context.Context) uint64 {
		return askMaster(ctx, c, m.Address).status.GetAppliedIndex()
	})
}

// advances reports whether an index grows beyond from within stalledAfter.
func advances(ctx context.Context, from uint64, index func(context.Context) uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, stalledAfter)
	defer cancel()
	for index(ctx) <= from {
		select {
		case <-time.After(examineEvery):
		case <-ctx.Done():
			return false
		}
	}
	return true
}
