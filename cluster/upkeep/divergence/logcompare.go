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

// historyQuery asks how an entry, the last that the caller knows to be committed, fits the log.
type historyQuery struct{ Last logstore.Mark }

// historyAnswer is the last entry that a master knows to be committed, and the one that it has
// committed at the index that was asked about.
type historyAnswer struct{ Last, Asked logstore.Mark }

// histories is how the committed entries of this master and the others compare.
type histories struct {
	members int
	silent  int           // did not answer, or have no entries yet
	old     int           // of these, who runs a version that cannot answer
	differ  []raft.Server // have other entries
	from    uint64        // an entry that differs, the oldest that is known
	same    []uint64      // the last entry that each of the rest is known to share with this master
	ahead   int           // have gone on so far that they cannot tell
}

// outvoted reports whether a majority goes on without this master's entries.
func (h *histories) outvoted() bool {
	return len(h.differ) > 0 && len(h.differ)+h.ahead > h.members/2
}

// settled reports whether this master can go on: nobody differs, or a majority has its entries,
// this master included. One whose entries end before those that differ says nothing.
func (h *histories) settled() bool {
	agree := 1
	for _, to := range h.same {
		if to >= h.from {
			agree++
		}
	}
	return len(h.differ) == 0 || agree > h.members/2
}

// unanswered reports whether nobody has said anything of use.
func (h *histories) unanswered() bool { return h.members > 1 && h.silent-h.old == h.members-1 }

const (
	historyTimeout = 300 * time.Millisecond
	// historyPatience is for answers without which a snapshot cannot be installed.
	historyPatience = 3 * time.Second
	// settleWithin is how long a start waits for a majority while masters differ.
	settleWithin = 10 * time.Second
	// compareEvery is how often entries are compared: Raft repeats at once what it was refused.
	compareEvery = time.Second
)

// lastCommitted returns the last entry that this master knows to be committed.
func (c *Checker) lastCommitted() (logstore.Mark, error) {
	if c.DiskHangs() { // reads would wait
		return logstore.Mark{}, errors.New("the log does not answer")
	}
	remembered, err := c.Store.Committed()
	if err != nil {
		return logstore.Mark{}, err
	}
	var last logstore.Mark
	c.State.View(func(m *fsm.Machine) { last.Index, last.Term, _ = m.Position() })
	if s := c.snapshotAtStart.Load(); s != nil && s.Index > last.Index {
		last = logstore.Mark{Index: s.Index, Term: s.Term}
	}
	for _, at := range []uint64{remembered, last.Index} { // a snapshot says little of its last entry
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

// handleHistory answers a master that compares its entries with this one's. As wherever entries are
// compared, a log that has failed is not waited for: it answers only once it is closed.
func (c *Checker) handleHistory(ctx context.Context, _ transport.Caller, q historyQuery) (historyAnswer, error) {
	return await.Value(ctx, func() (a historyAnswer, err error) {
		if a.Last, err = c.lastCommitted(); err != nil {
			return a, err
		}
		a.Asked, err = c.committedMark(q.Last.Index, a.Last)
		return a, err
	})
}

// compareHistories asks all other members that vote. Those that do not answer within the limit
// count as silent.
func (c *Checker) compareHistories(ctx context.Context, limit time.Duration) (histories, error) {
	last, err := await.Value(ctx, c.lastCommitted)
	if err != nil || last.Index == 0 {
		return histories{}, err
	}
	others := slices.DeleteFunc(c.Peers.Others(), func(s raft.Server) bool { return s.Suffrage != raft.Voter })
	answers := make([]*historyAnswer, len(others))
	var old atomic.Int32
	asking, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var wg sync.WaitGroup
	for i, s := range others {
		wg.Go(func() {
			var a historyAnswer
			if err := c.Peers.Call(asking, s, methodHistory, historyQuery{last}, &a); err != nil {
				if e, ok := errors.AsType[*transport.RemoteError](err); ok && e.Unknown {
					old.Add(1)
				}
				c.Log.Debug("committed entries not compared", slog.String("peer", string(s.ID)), slog.Any("err", err))
				return
			}
			answers[i] = &a
		})
	}
	wg.Wait()
	return await.Value(ctx, func() (histories, error) {
		h := histories{members: len(others) + 1, old: int(old.Load())}
		for i, a := range answers {
			if err := c.countHistory(&h, last, others[i], a); err != nil {
				return h, err
			}
		}
		return h, nil
	})
}

// countHistory compares this master's last committed entry with another one's answer, at the
// index that both have.
func (c *Checker) countHistory(h *histories, last logstore.Mark, of raft.Server, a *historyAnswer) (err error) {
	if a == nil || a.Last.Index == 0 {
		h.silent++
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
	if outOfOrder(last, a.Last) || outOfOrder(a.Last, last) {
		same, known = false, true
	}
	switch {
	case !known && a.Last.Index > last.Index:
		h.ahead++
	case !known:
	case same:
		h.same = append(h.same, own.Index)
	default:
		h.differ = append(h.differ, of)
		if h.from == 0 || own.Index < h.from {
			h.from = own.Index
		}
	}
	return nil
}

// outOfOrder reports whether two entries cannot be in one log: terms never fall as indexes rise.
func outOfOrder(earlier, later logstore.Mark) bool {
	return earlier.Index <= later.Index && earlier.Term > later.Term && later.Term != 0
}

// Contradicts reports whether a leader's entry shows that this master's table is ahead of that leader's
// log: it was read from a snapshot that was never committed, as an interrupted restore of an older version
// leaves it. This master then acknowledges nothing, raises cluster.AlarmDiverged, and exits once a majority
// agrees with the leader.
func (c *Checker) Contradicts(index, term uint64) bool {
	base := c.Applier.SnapshotEnd()
	if base == nil || !outOfOrder(logstore.Mark{Index: index, Term: term}, logstore.Mark{Index: base.Index, Term: base.Term}) {
		return false
	}
	if !c.ahead.Swap(true) {
		c.Log.Error("this master's table is ahead of the leader's log: it acknowledges nothing", slog.Uint64("index", base.Index), slog.Uint64("term", base.Term))
	}
	c.compareDue.Notify()
	return true
}

// checkHistory compares the committed entries before Raft starts on data that was there before.
// While masters differ and no majority agrees it waits for those that are silent: no two that
// differ could go on together. If all have spoken, Raft decides.
func (c *Checker) checkHistory(ctx context.Context) error {
	for until := time.Now().Add(settleWithin); ; {
		h, err := c.compareHistories(ctx, historyTimeout)
		switch {
		case err != nil:
			return fault.FromDataDirError(err)
		case h.outvoted():
			return &fault.Error{Kind: fault.Disk, Err: c.keepForGood(c.outvoted(&h))}
		case h.settled() || h.silent == 0:
			c.tellDiffering(h.differ)
			return nil
		case time.Now().After(until) || !await.Sleep(ctx, peers.RetryInterval):
			return &fault.Error{Kind: fault.Disk, Err: fmt.Errorf(
				"%s has committed other entries than this master, for example %d, perhaps because one was started from an old copy of its data: start the other masters, which decide whose entries go on",
				peers.NameOf(h.differ[0].ID), h.from)}
		}
	}
}

// outvoted says what is lost when the others go on, and what to do.
func (c *Checker) outvoted(h *histories) (atRisk, error) {
	last, err := await.Value(c.ctx, c.lastCommitted)
	why := fmt.Errorf("the other masters have lost committed entries that this one has, up to %d, perhaps because one was started from an old copy of its data: "+
		"save its tasks with taskraft cluster recover --data-dir %s FILE, then empty the directory and start with --rejoin", last.Index, c.DataDir)
	return atRisk{h.from, last.Index}, errors.Join(why, err)
}

// tellDiffering has masters compare their entries that have others than the majority.
func (c *Checker) tellDiffering(differ []raft.Server) {
	ctx, cancel := context.WithTimeout(c.ctx, peers.NotifyTimeout)
	defer cancel()
	for _, s := range differ {
		c.Log.Error("a master has committed other entries than this one", slog.String("peer", string(s.ID)))
		if err := c.Peers.Call(ctx, s, methodCompare, struct{}{}, nil); err != nil {
			c.Log.Warn("master not told that it differs", slog.String("peer", string(s.ID)), slog.Any("err", err))
		}
	}
}

// handleCompare takes another master's word that it has other entries.
func (c *Checker) handleCompare(context.Context, transport.Caller, struct{}) (struct{}, error) {
	c.compareDue.Notify()
	return struct{}{}, nil
}

// settleHistory compares committed entries whenever something shows that they may differ, until
// ctx ends or this master does.
func (c *Checker) settleHistory(ctx context.Context) {
	for {
		select {
		case <-c.compareDue:
		case <-ctx.Done():
			return
		}
		h, err := c.compareHistories(ctx, historyTimeout)
		switch {
		case err != nil:
			c.Log.Warn("committed entries not compared", slog.Any("err", err))
		case h.outvoted():
			c.endForGood(c.outvoted(&h))
			return
		case h.settled():
			c.ahead.Store(false)
			c.tellDiffering(h.differ)
		default:
			c.Log.Error("masters have committed different entries, and no majority agrees: start the others", slog.Uint64("index", h.from))
			c.compareDue.Notify()
		}
		if !await.Sleep(ctx, compareEvery) {
			return
		}
	}
}

// KeepsLog reports whether a snapshot of another master must not replace this log: it would replace
// committed entries by others, or nobody can say. The leader sends it again.
func (c *Checker) KeepsLog(upTo uint64) bool {
	h, err := c.compareHistories(c.ctx, historyTimeout)
	if err == nil && h.unanswered() { // their disks may be slow
		h, err = c.compareHistories(c.ctx, historyPatience)
	}
	switch {
	case err != nil || h.unanswered():
		c.Log.Warn("snapshot put off: committed entries not compared", slog.Uint64("snapshot", upTo), slog.Any("err", err))
		return true
	case len(h.differ) == 0:
		return false
	}
	c.Log.Error("snapshot refused: it would replace committed entries by others", slog.Uint64("snapshot", upTo), slog.Uint64("index", h.from))
	c.compareDue.Notify()
	return true
}
