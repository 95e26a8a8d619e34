package divergence

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/consensus/transport"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/store/logstore"
	"github.com/taskraft/taskraft/fsm"
)

// Masters that were started from old copies of their data can commit different entries at indexes
// that a third master has already committed. Raft assumes that this cannot happen: the later term
// wins, and the other masters lose entries that they have acknowledged.
//
// A master therefore compares its last committed entry with the other masters' before Raft starts,
// before a snapshot replaces its log, and when a leader sends conflicting entries. One entry is
// enough, because two logs that share an entry also share all earlier ones. The majority's log
// survives. Masters with a different log stop permanently and preserve their data.

// logQuery asks a master to compare its log with the caller's last known committed entry.
type logQuery struct{ Last logstore.Mark }

// logResponse holds the last entry that the responding master knows to be committed, and its
// committed entry at the index of the query.
type logResponse struct{ Last, Asked logstore.Mark }

// logComparison is the result of comparing this master's committed entries with the other voters'.
type logComparison struct {
	numVoters       int
	numUnresponsive int // voters that did not respond, or have no entries yet
	// numUnsupported counts the voters whose version does not support the query. They are also
	// counted in numUnresponsive.
	numUnsupported    int
	conflicting       []raft.Server // voters that have different entries
	firstConflict     uint64        // the lowest index that is known to differ
	lastSharedIndexes []uint64      // for each matching voter, the last index that it is known to share
	numTooFarAhead    int           // voters that are too far ahead to compare
}

// isOutvoted reports whether this master's committed entries are in the minority. That is the case
// if at least one voter has different entries, and such voters form a majority together with those
// that are too far ahead to compare.
func (c *logComparison) isOutvoted() bool {
	return len(c.conflicting) > 0 && len(c.conflicting)+c.numTooFarAhead > c.numVoters/2
}

// canContinue reports whether no voter conflicts, or whether a majority, including this master,
// shares its entries. A voter whose log ends before the conflict does not count.
func (c *logComparison) canContinue() bool {
	agree := 1
	for _, to := range c.lastSharedIndexes {
		if to >= c.firstConflict {
			agree++
		}
	}
	return len(c.conflicting) == 0 || agree > c.numVoters/2
}

// noResponses reports whether there are other voters, and each of them either did not respond or
// has no entries yet. A voter whose version does not support the query counts as having responded.
func (c *logComparison) noResponses() bool {
	return c.numVoters > 1 && c.numUnresponsive-c.numUnsupported == c.numVoters-1
}

const (
	compareTimeout = 300 * time.Millisecond
	// slowCompareTimeout is the timeout for a second try, if no voter responded within
	// compareTimeout. It is used only before installing a snapshot, which requires a response.
	slowCompareTimeout = 3 * time.Second
	// startupCompareTimeout is how long a starting master waits for a majority while logs conflict.
	startupCompareTimeout = 10 * time.Second
	// minCompareInterval limits the rate of comparisons, because Raft immediately retries a
	// rejected request, which triggers another one.
	minCompareInterval = time.Second
)

// lastCommitted returns the last entry that this master knows to be committed.
func (c *Checker) lastCommitted() (logstore.Mark, error) {
	if c.DiskHangs() { // reads would block
		return logstore.Mark{}, errors.New("the log store is unresponsive")
	}
	persisted, err := c.Store.Committed()
	if err != nil {
		return logstore.Mark{}, err
	}
	var last logstore.Mark
	c.State.View(func(m *fsm.Machine) { last.Index, last.Term, _ = m.Position() })
	if s := c.startupSnapshotEnd.Load(); s != nil && s.Index > last.Index {
		last = logstore.Mark{Index: s.Index, Term: s.Term}
	}
	// Take the entry's fingerprint from the log if possible. The fallback, last, has only the index
	// and the term.
	for _, at := range []uint64{persisted, last.Index} {
		if m, err := c.Store.Mark(at); err != nil || (at >= last.Index && m.Term != 0) {
			return m, err
		}
	}
	return last, nil
}

// committedMark returns this master's committed entry at an index. For an index beyond last, the
// mark has only the index.
func (c *Checker) committedMark(index uint64, last logstore.Mark) (logstore.Mark, error) {
	switch {
	case index == last.Index:
		return last, nil
	case index > last.Index:
		return logstore.Mark{Index: index}, nil
	default:
		return c.Store.Mark(index)
	}
}

// handleLogQuery responds to a master that is comparing logs. Like all comparisons, it reads the
// log through await.Value, because a read from a failed log blocks until the log is closed.
func (c *Checker) handleLogQuery(ctx context.Context, _ transport.Caller, q logQuery) (logResponse, error) {
	return await.Value(ctx, func() (a logResponse, err error) {
		if a.Last, err = c.lastCommitted(); err != nil {
			return a, err
		}
		a.Asked, err = c.committedMark(q.Last.Index, a.Last)
		return a, err
	})
}

// compareLogs compares this master's committed entries with those of all other voters. Voters that
// do not respond within the timeout count as unresponsive.
func (c *Checker) compareLogs(ctx context.Context, timeout time.Duration) (logComparison, error) {
	last, err := await.Value(ctx, c.lastCommitted)
	if err != nil || last.Index == 0 {
		return logComparison{}, err
	}
	others := slices.DeleteFunc(c.Peers.Others(), func(s raft.Server) bool { return s.Suffrage != raft.Voter })
	responses := make([]*logResponse, len(others))
	var old atomic.Int32
	callCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var wg sync.WaitGroup
	for i, s := range others {
		wg.Go(func() {
			var a logResponse
			if err := c.Peers.Call(callCtx, s, methodHistory, logQuery{last}, &a); err != nil {
				if e, ok := errors.AsType[*transport.RemoteError](err); ok && e.Unknown {
					old.Add(1)
				}
				c.Log.Debug("failed to compare committed entries", slog.String("peer", string(s.ID)), slog.Any("err", err))
				return
			}
			responses[i] = &a
		})
	}
	wg.Wait()
	return await.Value(ctx, func() (logComparison, error) {
		h := logComparison{numVoters: len(others) + 1, numUnsupported: int(old.Load())}
		for i, a := range responses {
			if err := c.tallyResponse(&h, last, others[i], a); err != nil {
				return h, err
			}
		}
		return h, nil
	})
}

// tallyResponse adds a peer's response, which is nil if it did not respond, to the comparison. It
// compares the entries at the highest index that both masters know to be committed.
func (c *Checker) tallyResponse(h *logComparison, last logstore.Mark, peer raft.Server, a *logResponse) (err error) {
	if a == nil || a.Last.Index == 0 {
		h.numUnresponsive++
		return nil
	}
	own, theirs := last, a.Asked
	if a.Last.Index < last.Index {
		theirs = a.Last
		if own, err = c.committedMark(theirs.Index, last); err != nil {
			return err
		}
	}
	same, known := own.Same(theirs)
	if isOutOfOrder(last, a.Last) || isOutOfOrder(a.Last, last) {
		same, known = false, true
	}
	switch {
	case !known && a.Last.Index > last.Index:
		h.numTooFarAhead++
	case !known:
	case same:
		h.lastSharedIndexes = append(h.lastSharedIndexes, own.Index)
	default:
		h.conflicting = append(h.conflicting, peer)
		if h.firstConflict == 0 || own.Index < h.firstConflict {
			h.firstConflict = own.Index
		}
	}
	return nil
}

// isOutOfOrder reports whether two entries cannot be in the same log, because terms never decrease
// as indexes increase.
func isOutOfOrder(earlier, later logstore.Mark) bool {
	return earlier.Index <= later.Index && earlier.Term > later.Term && later.Term != 0
}

// Contradicts reports whether a leader's entry shows that this master's state is ahead of the
// leader's log. That happens if the state was loaded from a snapshot that was never committed, such
// as one left by an interrupted restore under an older version. This master then acknowledges no
// entries, raises cluster.AlarmDiverged, and exits once a majority agrees with the leader.
func (c *Checker) Contradicts(index, term uint64) bool {
	base := c.Applier.SnapshotEnd()
	if base == nil || !isOutOfOrder(logstore.Mark{Index: index, Term: term}, logstore.Mark{Index: base.Index, Term: base.Term}) {
		return false
	}
	if !c.aheadOfLeader.Swap(true) {
		c.Log.Error("this master's state is ahead of the leader's log; refusing to acknowledge entries", slog.Uint64("index", base.Index), slog.Uint64("term", base.Term))
	}
	c.compareRequested.Notify()
	return true
}

// checkLogAtStartup compares the committed entries before Raft starts on existing data. If logs
// conflict and neither has a majority, it waits for the unresponsive voters, because two
// conflicting masters cannot continue together. If all voters have responded, it leaves the
// decision to Raft.
func (c *Checker) checkLogAtStartup(ctx context.Context) error {
	for deadline := time.Now().Add(startupCompareTimeout); ; {
		h, err := c.compareLogs(ctx, compareTimeout)
		switch {
		case err != nil:
			return fault.FromDataDirError(err)
		case h.isOutvoted():
			return &fault.Error{Kind: fault.Disk, Err: c.condemnAndNotify(c.describeLostEntries(&h))}
		case h.canContinue() || h.numUnresponsive == 0:
			c.notifyConflicting(h.conflicting)
			return nil
		case time.Now().After(deadline) || !await.Sleep(ctx, peers.RetryInterval):
			return &fault.Error{Kind: fault.Disk, Err: fmt.Errorf(
				"%s has committed different entries than this master, for example at index %d, perhaps because a master was started from an old copy of its data: start the other masters, so that a majority can decide which entries to keep",
				peers.NameOf(h.conflicting[0].ID), h.firstConflict)}
		}
	}
}

// describeLostEntries returns the entries that are at risk if the majority continues, and an error
// with instructions for the operator.
func (c *Checker) describeLostEntries(h *logComparison) (atRiskRange, error) {
	last, err := await.Value(c.ctx, c.lastCommitted)
	reason := fmt.Errorf("the other masters have lost committed entries that this one has, up to %d, perhaps because one was started from an old copy of its data: "+
		"save its tasks with taskraft cluster recover --data-dir %s FILE, then empty the directory and start with --rejoin", last.Index, c.DataDir)
	return atRiskRange{h.firstConflict, last.Index}, errors.Join(reason, err)
}

// notifyConflicting asks the masters that conflict with this one to run their own comparison.
func (c *Checker) notifyConflicting(conflicting []raft.Server) {
	ctx, cancel := context.WithTimeout(c.ctx, peers.NotifyTimeout)
	defer cancel()
	for _, s := range conflicting {
		c.Log.Error("a master has committed different entries than this master", slog.String("peer", string(s.ID)))
		if err := c.Peers.Call(ctx, s, methodCompare, struct{}{}, nil); err != nil {
			c.Log.Warn("failed to notify peer of conflicting entries", slog.String("peer", string(s.ID)), slog.Any("err", err))
		}
	}
}

// handleCompare schedules a comparison, because the caller has found that this master's entries
// conflict with its own.
func (c *Checker) handleCompare(context.Context, transport.Caller, struct{}) (struct{}, error) {
	c.compareRequested.Notify()
	return struct{}{}, nil
}

// compareLogsLoop compares the committed entries whenever compareRequested is signalled. It returns
// when ctx is done, or when this master stops permanently.
func (c *Checker) compareLogsLoop(ctx context.Context) {
	for {
		select {
		case <-c.compareRequested:
		case <-ctx.Done():
			return
		}
		h, err := c.compareLogs(ctx, compareTimeout)
		switch {
		case err != nil:
			c.Log.Warn("failed to compare committed entries", slog.Any("err", err))
		case h.isOutvoted():
			c.stopPermanently(c.describeLostEntries(&h))
			return
		case h.canContinue():
			c.aheadOfLeader.Store(false)
			c.notifyConflicting(h.conflicting)
		default:
			c.Log.Error("masters have committed different entries, and no majority agrees: start the others", slog.Uint64("index", h.firstConflict))
			c.compareRequested.Notify()
		}
		if !await.Sleep(ctx, minCompareInterval) {
			return
		}
	}
}

// KeepsLog reports whether a snapshot from another master must be rejected, because it would
// replace committed entries with different ones, or because no voter responded to the comparison.
// The leader then sends the snapshot again.
func (c *Checker) KeepsLog(upTo uint64) bool {
	h, err := c.compareLogs(c.ctx, compareTimeout)
	// Retry with a longer timeout, because the other masters' disks may be slow.
	if err == nil && h.noResponses() {
		h, err = c.compareLogs(c.ctx, slowCompareTimeout)
	}
	switch {
	case err != nil || h.noResponses():
		c.Log.Warn("postponed snapshot because committed entries could not be compared", slog.Uint64("snapshot", upTo), slog.Any("err", err))
		return true
	case len(h.conflicting) == 0:
		return false
	}
	c.Log.Error("rejected snapshot because it would replace committed entries with different ones", slog.Uint64("snapshot", upTo), slog.Uint64("index", h.firstConflict))
	c.compareRequested.Notify()
	return true
}
