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
	cfg.Dir = h.Dir.EventsPath()
	cfg.Owner = owner
	cfg.Logger = h.Log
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

// eventRing returns this cluster's event ring or, if inherited is set, the ring from before its
// restore. It returns nil if that ring does not exist.
func (h *Stores) eventRing(inherited bool) *events.Ring {
	if inherited {
		return h.inherited.ring.Load()
	}
	return h.ring.Load()
}

// RefetchEvents fetches missing events again after a peer has been upgraded, because its previous
// version may not have shared its events.
func (h *Stores) RefetchEvents() {
	if r := h.ring.Load(); r != nil {
		r.Refetch()
	}
}

// openRing opens the event ring. It must run before Raft applies any entries.
func (h *Stores) openRing(owner string) {
	r := events.Open(h.ringConfig(owner, false))
	h.ring.Store(r)
	oldest, last := r.Range()
	h.Log.Debug("event ring opened", slog.Uint64("oldest", oldest), slog.Uint64("index", last))
}

// EventsStart specifies where a stream of events starts. Every master has its own ring, and can
// serve the stream.
type EventsStart struct {
	Cursor events.Cursor
	// Issued is set if the cursor came from a master, and so includes an events.Mark that
	// identifies the cluster's log. Otherwise the cursor is a plain log index.
	Issued bool
	Oldest bool // ignore Cursor, and start at the oldest retained event
	Now    bool // ignore Cursor, and start with the next new event
	// Inherited selects the events from before the restore of this cluster.
	Inherited bool
}

// Events returns a stream of this master's events, starting at from. The stream has no gaps, and
// fails with *events.CompactedError instead of skipping events. It waits for a position that this
// master has not reached yet. Events fails with ErrNotRestored, or with *NotLeaderError before the
// cluster has formed.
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

// MoreEvents calls s.More, and returns leader.ErrStopped if the ring has been closed.
func (h *Stores) MoreEvents(ctx context.Context, s *events.Stream) error {
	err := s.More(ctx)
	if errors.Is(err, events.ErrClosed) {
		return leader.ErrStopped
	}
	return err
}

// EventRange returns the oldest log index whose events this master retains, and the newest index
// that it knows.
func (h *Stores) EventRange() (oldest, last uint64) {
	if r := h.ring.Load(); r != nil {
		return r.Range()
	}
	return 1, 0
}

// EventStats returns the ring's statistics, which describe an empty ring before the cluster has
// formed.
func (h *Stores) EventStats() events.Stats {
	if r := h.ring.Load(); r != nil {
		return r.Stats()
	}
	return events.Stats{Oldest: 1}
}
