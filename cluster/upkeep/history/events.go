package history

import (
	"context"
	"errors"
	"log/slog"

	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/backfill"
	"github.com/taskraft/taskraft/cluster/store/events"
)

func (h *Stores) ringConfig(owner string, inherited bool) events.Config {
	cfg := events.DefaultConfig()
	cfg.Dir, cfg.Owner, cfg.Logger = h.Dir.EventsPath(), owner, h.Log
	cfg.DiskBytes, cfg.Erased = h.EventBytes, h.Applier.Erased()
	cfg.OnCorruption = h.FoundDamage
	cfg.SegmentBytes = max(min(cfg.SegmentBytes, cfg.DiskBytes/4), 1)
	cfg.Peers = func() (peers []events.Peer, _ error) {
		switch {
		case !h.CaughtUp():
			return nil, backfill.ErrBehind
		case h.Disk.Low():
			return nil, leader.ErrDiskLow
		}
		for _, s := range h.Peers.Others() {
			peers = append(peers, ringPeer{historyPeer{h, s}, inherited})
		}
		return peers, nil
	}
	if h.TuneEvents != nil {
		h.TuneEvents(&cfg)
	}
	return cfg
}

// eventRing returns this cluster's ring, or the one from before its restore. It is nil if there is none.
func (h *Stores) eventRing(inherited bool) *events.Ring {
	if inherited {
		return h.inherited.ring.Load()
	}
	return h.ring.Load()
}

// RefetchEvents follows the upgrade of a peer, whose former version may not have shared its events.
func (h *Stores) RefetchEvents() {
	if r := h.ring.Load(); r != nil {
		r.Refetch()
	}
}

// openRing opens the ring before Raft brings the first entries.
func (h *Stores) openRing(owner string) {
	r := events.Open(h.ringConfig(owner, false))
	h.ring.Store(r)
	oldest, last := r.Range()
	h.Log.Debug("ring of events opened", slog.Uint64("oldest", oldest), slog.Uint64("index", last))
}

// EventsStart is a place to read events from. Any master has its own ring.
type EventsStart struct {
	Cursor events.Cursor
	Issued bool // a master wrote the cursor, so it has a mark; otherwise it is a plain log index
	Oldest bool // or the oldest that is kept
	Now    bool // or what happens from now on
	// Inherited selects the events from before the restore of this cluster.
	Inherited bool
}

// Events returns this node's events from a place on: gap-free, or *events.CompactedError.
// A place that this node has not reached yet is waited for. Errors: ErrNotRestored, and *NotLeaderError
// before there is a cluster.
func (h *Stores) Events(from EventsStart, f events.Filter) (*events.Stream, error) {
	r := h.eventRing(from.Inherited)
	switch {
	case r == nil && from.Inherited:
		return nil, fault.ErrNotRestored
	case r == nil:
		return nil, &leader.NotLeaderError{}
	case from.Oldest:
		return r.StreamAll(f), nil
	case from.Now:
		_, last := r.Range()
		from.Cursor = events.Cursor{Index: last + 1}
	}
	return r.Stream(from.Cursor, f), nil
}

// MoreEvents is s.More with the errors of this package: ErrStopped when the node stops.
func (h *Stores) MoreEvents(ctx context.Context, s *events.Stream) error {
	err := s.More(ctx)
	if errors.Is(err, events.ErrClosed) {
		return leader.ErrStopped
	}
	return err
}

// EventRange returns the oldest entry whose events this node keeps, and the newest that
// it knows.
func (h *Stores) EventRange() (oldest, last uint64) {
	if r := h.ring.Load(); r != nil {
		return r.Range()
	}
	return 1, 0
}

// EventStats returns the figures of the ring; zero before there is a cluster.
func (h *Stores) EventStats() events.Stats {
	if r := h.ring.Load(); r != nil {
		return r.Stats()
	}
	return events.Stats{Oldest: 1}
}
