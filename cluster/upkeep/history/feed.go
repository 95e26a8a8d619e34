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
	// catchUpTimeout limits how long a master catches up with the leader before it decides whether
	// a client's position dates from before a restore.
	catchUpTimeout = time.Second
	// maxCursorLead is how many entries a client's position may be ahead of this master's applied
	// index, and still count as a position in this cluster's log. The margin is needed because a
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

// isFromOtherLog reports whether a client's position refers to a different Raft log than id, such
// as the log of the cluster whose backup was restored here. The result is only reliable if this
// master's state is up to date.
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

// CheckMinIndex checks the minimum log index that a client requests for a read. If this cluster was
// restored from a backup, an index far beyond its own log must come from the old cluster.
// CheckMinIndex then returns a *events.CompactedError.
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
	log    logIdentity // the Raft log that the cluster had when the feed was opened
}

// Feed opens a stream of events at a position that a client has supplied. Unlike Events, it checks
// that the position belongs to this cluster's log, and not, for example, to the log from before a
// restore. It fails with *events.CompactedError if it does not, and with *NotLeaderError if this
// master cannot tell.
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

// More waits for further events, as Stores.MoreEvents does. If a backup is restored in the
// meantime, it immediately returns a *events.CompactedError.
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

// Format encodes a cursor of this feed for clients. The result identifies the feed's log, so that a
// restored cluster can tell its own cursors from those of the old cluster.
func (f *Feed) Format(c events.Cursor) string { return c.Marked(f.log.mark).String() }
