package transport

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// catchUpIdleTimeout is how long a follower that has installed its snapshot may make no progress
// before it no longer counts as catching up.
const catchUpIdleTimeout = time.Minute

// catchUpTracker tracks each follower from the start of a snapshot transfer until it has also been sent
// the entries that were committed in the meantime.
type catchUpTracker struct {
	mu        sync.Mutex
	followers map[raft.ServerID]catchUpProgress
}

type catchUpProgress struct {
	// index is the last entry that the follower has, or will have once it has installed the
	// snapshot. It needs the entries after that.
	index      uint64
	advancedAt time.Time // When index last increased. It is zero during the transfer, which has its own deadline.
}

// beginTransfer records that a snapshot up to index is being sent. The caller reports the result to
// done.
func (c *catchUpTracker) beginTransfer(id raft.ServerID, index uint64) (done func(installed bool)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.followers == nil {
		c.followers = map[raft.ServerID]catchUpProgress{}
	}
	c.followers[id] = catchUpProgress{index: index}
	return func(installed bool) {
		c.mu.Lock()
		defer c.mu.Unlock()
		switch {
		// A snapshot transfer of a later term has replaced this transfer's record, so leave the
		// record alone.
		case c.followers[id] != catchUpProgress{index: index}:
		case installed:
			c.followers[id] = catchUpProgress{index, time.Now()}
		default:
			delete(c.followers, id)
		}
	}
}

// recordRequest records that a request other than a heartbeat is being sent to a follower.
func (c *catchUpTracker) recordRequest(id raft.ServerID, args *raft.AppendEntriesRequest) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch f, ok := c.followers[id]; {
	case !ok:
	case args.PrevLogEntry+uint64(len(args.Entries)) >= args.LeaderCommitIndex:
		delete(c.followers, id)
	case args.PrevLogEntry > f.index:
		c.followers[id] = catchUpProgress{args.PrevLogEntry, time.Now()}
	}
}

// CatchingUp returns the followers that are being sent a snapshot or the entries after it. The
// value for each is the oldest entry that the log must keep, so that the follower needs no second
// snapshot.
func (r *Raft) CatchingUp() map[raft.ServerID]uint64 {
	c := &r.catchUps
	c.mu.Lock()
	defer c.mu.Unlock()
	needs := map[raft.ServerID]uint64{}
	for id, f := range c.followers {
		if !f.advancedAt.IsZero() && time.Since(f.advancedAt) > catchUpIdleTimeout {
			delete(c.followers, id)
			continue
		}
		needs[id] = f.index
	}
	return needs
}
