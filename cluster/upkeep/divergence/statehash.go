package divergence

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/consensus/transport"
	"github.com/taskraft/taskraft/internal/clock/aligned"
)

// The masters' tables are compared all the time: every pong carries the state hash at
// an index (C1), and the leader looks at its own hash of that index. If the two differ,
// it asks all others for theirs. A master that a majority disagrees with has a table that
// must not be relied on: it stops, for good, the leader as any other. Its data stays for
// people who look for the cause.

// compareHashesLoop compares the others' hashes with this node's while it leads.
func (c *Checker) compareHashesLoop(ctx context.Context) {
	logged := false // masters differ and no majority agrees: it was said
	for await.Sleep(ctx, aligned.Next(peers.PingInterval)) {
		if l, _ := c.Leader.Get(); !l.Self {
			logged = false
			c.undecided.Store(false)
			continue
		}
		index, differ := c.findDivergence()
		undecided := differ && !c.resolveDivergence(ctx, index)
		c.undecided.Store(undecided)
		if undecided && !logged {
			c.Log.Error("the masters' tables differ, and no majority agrees: compare them with cluster digest", slog.Uint64("index", index))
		}
		logged = undecided
	}
}

// hashesUndecided reports whether this node as the leader, or the leader as it last said,
// sees tables that differ and no majority that agrees (DIVERGED).
func (c *Checker) hashesUndecided() bool {
	l, _ := c.Leader.Get()
	if l.Self || l.Name == "" {
		return c.undecided.Load()
	}
	for _, s := range c.Peers.Others() {
		if peers.NameOf(s.ID) == l.Name {
			status, ok := c.Peers.FreshState(s.ID)
			return ok && status.Undecided
		}
	}
	return false
}

// findDivergence returns an index at which another master has another hash than this one.
func (c *Checker) findDivergence() (index uint64, differ bool) {
	for _, theirs := range ReportedHashes(c.Peers, c.Version) {
		if own := c.Applier.Hashes().At(theirs.Index); own.Index != 0 && own.Hash != theirs.Hash {
			return theirs.Index, true
		}
	}
	return 0, false
}

// resolveDivergence asks every voter for its hash at an index, and stops the masters
// that a majority disagrees with. It reports whether there is such a majority.
func (c *Checker) resolveDivergence(ctx context.Context, index uint64) bool {
	votes := map[uint64][]raft.Server{}
	voters := 0
	for _, s := range c.Peers.Servers() {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		vote, err := c.Applier.Hashes().At(index), error(nil)
		if s.ID != c.Peers.Self {
			vote, err = fetchHash(ctx, c.Peers, s, index)
		}
		switch {
		case err != nil:
			c.Log.Debug("state hash not compared", slog.String("peer", string(s.ID)), slog.Any("err", err))
		case vote.Index == index:
			votes[vote.Hash] = append(votes[vote.Hash], s)
		}
	}
	for sum, agreed := range votes {
		if len(agreed) <= voters/2 {
			continue
		}
		for other, diverged := range votes {
			if other != sum {
				c.stopDiverged(ctx, diverged, peers.StateHash{Index: index, Hash: sum})
			}
		}
		return true
	}
	return false
}

// stopDiverged stops masters that the majority disagrees with.
func (c *Checker) stopDiverged(ctx context.Context, diverged []raft.Server, agreed peers.StateHash) {
	for _, s := range diverged {
		c.Log.Error("a master's table differs from the majority's", slog.String("peer", string(s.ID)), slog.Uint64("index", agreed.Index))
		if s.ID == c.Peers.Self {
			c.stopIfDiverged(agreed)
			continue
		}
		if err := notifyDiverged(ctx, c.Peers, s, agreed); err != nil {
			c.Log.Warn("diverged master not told", slog.String("peer", string(s.ID)), slog.Any("err", err))
		}
	}
}

// stopIfDiverged stops this node, durably, if its own hash is not the one that the majority
// agreed on.
func (c *Checker) stopIfDiverged(agreed peers.StateHash) {
	own := c.Applier.Hashes().At(agreed.Index)
	if own.Index == 0 || own.Hash == agreed.Hash {
		return
	}
	err := fmt.Errorf("the table differs from the other masters' since entry %d at the latest (hash %016x, theirs %016x): "+
		"it may have acknowledged tasks that they lack: save them with taskraft cluster recover --data-dir %s FILE; "+
		"keep a copy of the directory for whoever looks for the cause, empty it and start with --rejoin", own.Index, own.Hash, agreed.Hash, c.DataDir)
	c.stopPermanently(atRiskRange{To: own.Index}, err)
}

// handleHash answers with this node's hash at an index.
func (c *Checker) handleHash(_ context.Context, _ transport.Caller, m peers.StateHash) (peers.StateHash, error) {
	return c.Applier.Hashes().At(m.Index), nil
}

// handleDiverged takes the leader's word that a majority has another table, which
// this node's own hash must confirm.
func (c *Checker) handleDiverged(_ context.Context, _ transport.Caller, agreed peers.StateHash) (struct{}, error) {
	c.stopIfDiverged(agreed)
	return struct{}{}, nil
}

// ReportedHashes returns what the members that answered lately said of their tables. Those of
// another version may count another hash.
func ReportedHashes(p *peers.Roster, version string) (out []peers.StateHash) {
	for _, s := range p.Others() {
		if x, ok := p.FreshState(s.ID); ok && x.Version == version && x.State.Index != 0 {
			out = append(out, x.State)
		}
	}
	return out
}

// fetchHash asks a master for its hash at an index; zero if it has none.
func fetchHash(ctx context.Context, p *peers.Roster, to raft.Server, index uint64) (m peers.StateHash, err error) {
	ctx, cancel := context.WithTimeout(ctx, peers.PingTimeout)
	defer cancel()
	return m, p.Call(ctx, to, methodHash, peers.StateHash{Index: index}, &m)
}

// notifyDiverged tells a master what the majority's hash is.
func notifyDiverged(ctx context.Context, p *peers.Roster, to raft.Server, agreed peers.StateHash) error {
	ctx, cancel := context.WithTimeout(ctx, peers.PingTimeout)
	defer cancel()
	return p.Call(ctx, to, methodDiverged, agreed, nil)
}
