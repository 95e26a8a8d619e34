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

// Masters at the same log index must have the same state (C1), and this is checked continuously.
// Every response to a ping carries the master's state hash at some index, which the leader compares
// with its own hash at that index. If they differ, the leader fetches the hashes of all voters. A
// master that disagrees with the majority cannot be trusted, so it stops permanently, even if it is
// the leader. Its data is preserved for investigation.

// compareHashesLoop compares the other masters' hashes with this master's whenever it is the
// leader, until ctx is done.
func (c *Checker) compareHashesLoop(ctx context.Context) {
	logged := false // the current undecided divergence has been logged
	for await.Sleep(ctx, aligned.Next(peers.PingInterval)) {
		if l, _ := c.Leader.Get(); !l.Self {
			logged = false
			c.hashesLackMajority.Store(false)
			continue
		}
		index, differ := c.findDivergence()
		undecided := differ && !c.resolveDivergence(ctx, index)
		c.hashesLackMajority.Store(undecided)
		if undecided && !logged {
			c.Log.Error("the masters' states differ, and no majority agrees: compare them with cluster digest", slog.Uint64("index", index))
		}
		logged = undecided
	}
}

// hashesUndecided reports whether the leader sees differing state hashes of which none has a
// majority (the DIVERGED alarm). A follower uses the leader's latest pong.
func (c *Checker) hashesUndecided() bool {
	l, _ := c.Leader.Get()
	if l.Self || l.Name == "" {
		return c.hashesLackMajority.Load()
	}
	for _, s := range c.Peers.Others() {
		if peers.NameOf(s.ID) == l.Name {
			status, ok := c.Peers.FreshState(s.ID)
			return ok && status.Undecided
		}
	}
	return false
}

// findDivergence returns an index at which another master has reported a different hash than this
// master has.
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
			c.Log.Debug("failed to fetch state hash", slog.String("peer", string(s.ID)), slog.Any("err", err))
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
		c.Log.Error("a master's state differs from the majority's", slog.String("peer", string(s.ID)), slog.Uint64("index", agreed.Index))
		if s.ID == c.Peers.Self {
			c.stopIfDiverged(agreed)
			continue
		}
		if err := notifyDiverged(ctx, c.Peers, s, agreed); err != nil {
			c.Log.Warn("failed to notify diverged master", slog.String("peer", string(s.ID)), slog.Any("err", err))
		}
	}
}

// stopIfDiverged stops this master permanently if its own hash differs from the hash that the
// majority has agreed on.
func (c *Checker) stopIfDiverged(agreed peers.StateHash) {
	own := c.Applier.Hashes().At(agreed.Index)
	if own.Index == 0 || own.Hash == agreed.Hash {
		return
	}
	err := fmt.Errorf("the state differs from the other masters' since entry %d at the latest (hash %016x, theirs %016x): "+
		"it may have acknowledged tasks that they do not have: save them with taskraft cluster recover --data-dir %s FILE; "+
		"keep a copy of the directory for investigation, then empty it and start with --rejoin", own.Index, own.Hash, agreed.Hash, c.DataDir)
	c.stopPermanently(atRiskRange{To: own.Index}, err)
}

// handleHash returns this master's hash at the requested index.
func (c *Checker) handleHash(_ context.Context, _ transport.Caller, m peers.StateHash) (peers.StateHash, error) {
	return c.Applier.Hashes().At(m.Index), nil
}

// handleDiverged handles the leader's notice that this master disagrees with the majority. The
// master stops only if its own hash confirms that.
func (c *Checker) handleDiverged(_ context.Context, _ transport.Caller, agreed peers.StateHash) (struct{}, error) {
	c.stopIfDiverged(agreed)
	return struct{}{}, nil
}

// ReportedHashes returns the state hashes from the recent pongs of the other members. It skips
// members that run a different version, which may compute the hash differently.
func ReportedHashes(p *peers.Roster, version string) (out []peers.StateHash) {
	for _, s := range p.Others() {
		if x, ok := p.FreshState(s.ID); ok && x.Version == version && x.State.Index != 0 {
			out = append(out, x.State)
		}
	}
	return out
}

// fetchHash requests a master's hash at an index. The result is zero if the master has no hash for
// that index.
func fetchHash(ctx context.Context, p *peers.Roster, to raft.Server, index uint64) (m peers.StateHash, err error) {
	ctx, cancel := context.WithTimeout(ctx, peers.PingTimeout)
	defer cancel()
	err = p.Call(ctx, to, methodHash, peers.StateHash{Index: index}, &m)
	return m, err
}

// notifyDiverged sends the majority's hash to a diverged master.
func notifyDiverged(ctx context.Context, p *peers.Roster, to raft.Server, agreed peers.StateHash) error {
	ctx, cancel := context.WithTimeout(ctx, peers.PingTimeout)
	defer cancel()
	return p.Call(ctx, to, methodDiverged, agreed, nil)
}
