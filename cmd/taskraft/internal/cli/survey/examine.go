package survey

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

// Examine finds the faults that a master's status does not show: it asks each master which others it
// reaches, and watches followers that lag. It returns the members as the leader sees them.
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
	asking, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	var err error
	if m.Sees, err = c.MembersSeenBy(asking, m.Address); err != nil {
		m.Answer, m.Error = nil, ShortError(err, askTimeout)
		return
	}
	m.Stalled = m.Lag > 0 && !advances(ctx, m.Answer.GetAppliedIndex(), func(ctx context.Context) uint64 {
		return QueryMaster(ctx, c, m.Address).Answer.GetAppliedIndex()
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
