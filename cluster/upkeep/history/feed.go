package history

import (
	"context"
	"time"

	"github.com/taskraft/taskraft/cluster/store/events"
	"github.com/taskraft/taskraft/fsm"
)

// A restored cluster has a new log, in which the old cluster's indexes refer to different entries.
// A reader that resumed at its old position would miss events or wait forever, so it gets an error
// instead.

const (
	// catchUpTimeout limits how long a master catches up before it decides whether a position is
	// from another log.
	catchUpTimeout = time.Second
	// maxCursorLead is how far a position from this cluster may be ahead of the state, because a
	// follower can apply a few entries before the leader does.
	maxCursorLead = 64
)

// logIdentity describes the log from which the state was built.
type logIdentity struct {
	index      uint64
	mark       events.Mark
	restored   bool
	restorable bool
}

func (h *Stores) logIdentity() logIdentity {
	var identity logIdentity
	h.State.View(func(m *fsm.Machine) {
		index, _, _ := m.Position()
		identity = logIdentity{index: index, mark: events.Mark(m.RestoreMark()), restored: m.RestoreID() != "", restorable: m.NeverUsed()}
	})
	return identity
}

// isFromOtherLog reports whether a position is from another log. The result is only reliable if the
// state is up to date.
func (id logIdentity) isFromOtherLog(from EventsStart) bool {
	_, mark := from.Cursor.Unmarked()
	return (from.Issued && mark != id.mark) || (id.restored && from.Cursor.Index > id.index+maxCursorLead)
}

func (h *Stores) restoredClusterError() error {
	oldest, _ := h.EventRange()
	return &events.CompactedError{Oldest: oldest, Restored: true}
}

func (h *Stores) catchUpBriefly(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	return h.CatchUp(ctx)
}

// CheckMinIndex returns a *events.CompactedError for an index that is far beyond the log of a restored cluster.
func (h *Stores) CheckMinIndex(ctx context.Context, index uint64) error {
	at := EventsStart{Cursor: events.Cursor{Index: index}}
	if index > 0 && h.logIdentity().isFromOtherLog(at) && h.catchUpBriefly(ctx) == nil && h.logIdentity().isFromOtherLog(at) {
		return h.restoredClusterError()
	}
	return nil
}

// Feed is a stream of events for a client. It never continues across a restore. Close it after use.
type Feed struct {
	*events.Stream
	stores *Stores
	log    logIdentity // as of when the feed was opened
}

// Feed is like Events for a position that a client has supplied. It fails with
// *events.CompactedError if the position is from another log, and with *NotLeaderError if this
// master cannot determine that.
func (h *Stores) Feed(ctx context.Context, from EventsStart, f events.Filter) (*Feed, error) {
	id := h.logIdentity()
	if _, mark := from.Cursor.Unmarked(); from.Inherited || mark == events.InheritedMark {
		from.Inherited, id = true, logIdentity{mark: events.InheritedMark}
	} else if id.isFromOtherLog(from) || h.Applier.IsRestoring() { // this master may not have applied the restore yet
		if err := h.catchUpBriefly(ctx); err != nil {
			return nil, err
		}
		id = h.logIdentity()
		if id.isFromOtherLog(from) {
			return nil, h.restoredClusterError()
		}
	}
	from.Cursor, _ = from.Cursor.Unmarked()
	s, err := h.Events(from, f)
	if err != nil {
		return nil, err
	}
	return &Feed{s, h, id}, nil
}

// More is like Stores.MoreEvents, but returns a *events.CompactedError as soon as a backup is
// restored.
func (f *Feed) More(ctx context.Context) error {
	if !f.log.restorable {
		return f.stores.MoreEvents(ctx, f.Stream)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(f.stores.untilRestored, cancel)()
	err := f.stores.MoreEvents(ctx, f.Stream)
	current := f.stores.logIdentity()
	if current.restored {
		return f.stores.restoredClusterError()
	}
	f.log.restorable = current.restorable
	return err
}

// Format encodes a cursor of this feed for clients, with the mark of the feed's log.
func (f *Feed) Format(c events.Cursor) string { return c.Marked(f.log.mark).String() }
