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

// Masters that were started from old copies of their data can commit other entries in the place
// of those that a third master has committed. Raft knows of no such thing: whoever has the later
// term wins, and the others lose what they had acknowledged. So a master compares its last
// committed entry with the others' before Raft starts, before a snapshot replaces its log, and when
// a leader has other entries: two logs that have one entry have the same ones before it. What a
// majority has goes on. The others end for good and keep their data.

// logQuery asks how an entry, the last that the caller knows to be committed, fits the log.
type logQuery struct{ Last logstore.Mark }

// logResponse is the last entry that a master knows to be committed, and the one that it has
// committed at the index that was asked about.
type logResponse struct{ Last, Asked logstore.Mark }

// logComparison is how the committed entries of this master and the others compare.
type logComparison struct {
	members       int
	noReply       int           // did not answer, or have no entries yet
	tooOld        int           // of these, who runs a version that cannot answer
	conflicting   []raft.Server // have other entries
	firstConflict uint64        // an entry that differs, the oldest that is known
	matchingUpTo  []uint64      // the last entry that each of the rest is known to share with this master
	ahead         int           // have gone on so far that they cannot tell
}

// isOutvoted reports whether a majority goes on without this master's entries.
func (c *logComparison) isOutvoted() bool {
	return len(c.conflicting) > 0 && len(c.conflicting)+c.ahead > c.members/2
}

// canContinue reports whether this master can go on: nobody differs, or a majority has its entries,
// this master included. One whose entries end before those that differ says nothing.
func (c *logComparison) canContinue() bool {
	agree := 1
	for _, to := range c.matchingUpTo {
		if to >= c.firstConflict {
			agree++
		}
	}
	return len(c.conflicting) == 0 || agree > c.members/2
}

// noResponses reports whether nobody has said anything of use.
func (c *logComparison) noResponses() bool { return c.members > 1 && c.noReply-c.tooOld == c.members-1 }

const (
	compareTimeout = 300 * time.Millisecond
	// slowCompareTimeout is for answers without which a snapshot cannot be installed.
	slowCompareTimeout = 3 * time.Second
	// startupCompareTimeout is how long a start waits for a majority while masters differ.
	startupCompareTimeout = 10 * time.Second
	// minCompareInterval is how often entries are compared: Raft repeats at once what it was refused.
	minCompareInterval = time.Second
)

// lastCommitted returns the last entry that this master knows to be committed.
func (c *Checker) lastCommitted() (logstore.Mark, error) {
	if c.DiskHangs() { // reads would wait
		return logstore.Mark{}, errors.New("the log does not answer")
	}
	persisted, err := c.Store.Committed()
	if err != nil {
		return logstore.Mark{}, err
	}
	var last logstore.Mark
	c.State.View(func(m *fsm.Machine) { last.Index, last.Term, _ = m.Position() })
	if s := c.snapshotAtStart.Load(); s != nil && s.Index > last.Index {
		last = logstore.Mark{Index: s.Index, Term: s.Term}
	}
	for _, at := range []uint64{persisted, last.Index} { // a snapshot says little of its last entry
		if m, err := c.Store.Mark(at); err != nil || at >= last.Index && m.Term != 0 {
			return m, err
		}
	}
	return last, nil
}

// committedMark returns what this master has committed at an index, if it knows.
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

// handleLogQuery answers a master that compares its entries with this one's. As wherever entries are
// compared, a log that has failed is not waited for: it answers only once it is closed.
func (c *Checker) handleLogQuery(ctx context.Context, _ transport.Caller, q logQuery) (logResponse, error) {
	return await.Value(ctx, func() (a logResponse, err error) {
		if a.Last, err = c.lastCommitted(); err != nil {
			return a, err
		}
		a.Asked, err = c.committedMark(q.Last.Index, a.Last)
		return a, err
	})
}

// compareLogs asks all other members that vote. Those that do not answer within the limit
// count as silent.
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
				c.Log.Debug("committed entries not compared", slog.String("peer", string(s.ID)), slog.Any("err", err))
				return
			}
			responses[i] = &a
		})
	}
	wg.Wait()
	return await.Value(ctx, func() (logComparison, error) {
		h := logComparison{members: len(others) + 1, tooOld: int(old.Load())}
		for i, a := range responses {
			if err := c.tallyResponse(&h, last, others[i], a); err != nil {
				return h, err
			}
		}
		return h, nil
	})
}

// tallyResponse compares this master's last committed entry with another one's answer, at the
// index that both have.
func (c *Checker) tallyResponse(h *logComparison, last logstore.Mark, peer raft.Server, a *logResponse) (err error) {
	if a == nil || a.Last.Index == 0 {
		h.noReply++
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
		h.ahead++
	case !known:
	case same:
		h.matchingUpTo = append(h.matchingUpTo, own.Index)
	default:
		h.conflicting = append(h.conflicting, peer)
		if h.firstConflict == 0 || own.Index < h.firstConflict {
			h.firstConflict = own.Index
		}
	}
	return nil
}

// isOutOfOrder reports whether two entries cannot be in one log: terms never fall as indexes rise.
func isOutOfOrder(earlier, later logstore.Mark) bool {
	return earlier.Index <= later.Index && earlier.Term > later.Term && later.Term != 0
}

// Contradicts reports whether a leader's entry shows that this master's table is ahead of that leader's
// log: it was read from a snapshot that was never committed, as an interrupted restore of an older version
// leaves it. This master then acknowledges nothing, raises cluster.AlarmDiverged, and exits once a majority
// agrees with the leader.
func (c *Checker) Contradicts(index, term uint64) bool {
	base := c.Applier.SnapshotEnd()
	if base == nil || !isOutOfOrder(logstore.Mark{Index: index, Term: term}, logstore.Mark{Index: base.Index, Term: base.Term}) {
		return false
	}
	if !c.aheadOfLeader.Swap(true) {
		c.Log.Error("this master's table is ahead of the leader's log: it acknowledges nothing", slog.Uint64("index", base.Index), slog.Uint64("term", base.Term))
	}
	c.compareRequested.Notify()
	return true
}

// checkLogAtStartup compares the committed entries before Raft starts on data that was there before.
// While masters differ and no majority agrees it waits for those that are silent: no two that
// differ could go on together. If all have spoken, Raft decides.
func (c *Checker) checkLogAtStartup(ctx context.Context) error {
	for deadline := time.Now().Add(startupCompareTimeout); ; {
		h, err := c.compareLogs(ctx, compareTimeout)
		switch {
		case err != nil:
			return fault.FromDataDirError(err)
		case h.isOutvoted():
			return &fault.Error{Kind: fault.Disk, Err: c.condemnAndNotify(c.describeOutvoted(&h))}
		case h.canContinue() || h.noReply == 0:
			c.notifyConflicting(h.conflicting)
			return nil
		case time.Now().After(deadline) || !await.Sleep(ctx, peers.RetryInterval):
			return &fault.Error{Kind: fault.Disk, Err: fmt.Errorf(
				"%s has committed other entries than this master, for example %d, perhaps because one was started from an old copy of its data: start the other masters, which decide whose entries go on",
				peers.NameOf(h.conflicting[0].ID), h.firstConflict)}
		}
	}
}

// describeOutvoted says what is lost when the others go on, and what to do.
func (c *Checker) describeOutvoted(h *logComparison) (atRiskRange, error) {
	last, err := await.Value(c.ctx, c.lastCommitted)
	reason := fmt.Errorf("the other masters have lost committed entries that this one has, up to %d, perhaps because one was started from an old copy of its data: "+
		"save its tasks with taskraft cluster recover --data-dir %s FILE, then empty the directory and start with --rejoin", last.Index, c.DataDir)
	return atRiskRange{h.firstConflict, last.Index}, errors.Join(reason, err)
}

// notifyConflicting has masters compare their entries that have others than the majority.
func (c *Checker) notifyConflicting(conflicting []raft.Server) {
	ctx, cancel := context.WithTimeout(c.ctx, peers.NotifyTimeout)
	defer cancel()
	for _, s := range conflicting {
		c.Log.Error("a master has committed other entries than this one", slog.String("peer", string(s.ID)))
		if err := c.Peers.Call(ctx, s, methodCompare, struct{}{}, nil); err != nil {
			c.Log.Warn("master not told that it differs", slog.String("peer", string(s.ID)), slog.Any("err", err))
		}
	}
}

// handleCompare takes another master's word that it has other entries.
func (c *Checker) handleCompare(context.Context, transport.Caller, struct{}) (struct{}, error) {
	c.compareRequested.Notify()
	return struct{}{}, nil
}

// compareLogsLoop compares committed entries whenever something shows that they may differ, until
// ctx ends or this master does.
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
			c.Log.Warn("committed entries not compared", slog.Any("err", err))
		case h.isOutvoted():
			c.stopPermanently(c.describeOutvoted(&h))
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

// KeepsLog reports whether a snapshot of another master must not replace this log: it would replace
// committed entries by others, or nobody can say. The leader sends it again.
func (c *Checker) KeepsLog(upTo uint64) bool {
	h, err := c.compareLogs(c.ctx, compareTimeout)
	if err == nil && h.noResponses() { // their disks may be slow
		h, err = c.compareLogs(c.ctx, slowCompareTimeout)
	}
	switch {
	case err != nil || h.noResponses():
		c.Log.Warn("snapshot put off: committed entries not compared", slog.Uint64("snapshot", upTo), slog.Any("err", err))
		return true
	case len(h.conflicting) == 0:
		return false
	}
	c.Log.Error("snapshot refused: it would replace committed entries by others", slog.Uint64("snapshot", upTo), slog.Uint64("index", h.firstConflict))
	c.compareRequested.Notify()
	return true
}
