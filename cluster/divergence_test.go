package cluster

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/upkeep/divergence"
	"github.com/taskraft/taskraft/fsm"
)

// corruptState changes a master's state without going through the log.
func (c *testCluster) corruptState(n *Node) {
	c.t.Helper()
	n.state.Update(func(m *fsm.Machine) {
		index, term, now := m.Position()
		m.Rebase(fsm.RebasePoint{Index: index, Term: term, Now: now})
	})
}

// awaitDivergenceExit waits until a master has stopped because its state has diverged, and checks
// that it refuses to start again.
func (c *testCluster) awaitDivergenceExit(at int) {
	c.t.Helper()
	err := awaitFault(c.t, c.nodes[at], fault.Disk)
	if !strings.Contains(err.Error(), "differs from the other masters'") {
		c.t.Errorf("it ended with %v", err)
	}
	c.nodes[at] = nil
	n, err := Start(c.t.Context(), c.cfgs[at])
	if err == nil {
		c.nodes[at] = n
		c.t.Fatal("it started again")
	}
	if f, ok := errors.AsType[*fault.Error](err); !ok || f.Kind != fault.Disk || !strings.Contains(err.Error(), "--rejoin") {
		c.t.Errorf("the next start ended with %v", err)
	}
}

// TestDivergedFollowerStops checks C1. The other masters continue without the follower.
func TestDivergedFollowerStops(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	c := newTestCluster(t, 3, nil)
	c.startAll()
	c.submit("before")
	leader, at := c.leader(), c.follower()
	c.corruptState(c.nodes[at])
	c.submit("after")
	c.awaitDivergenceExit(at)
	if got := c.leader(); got != leader {
		t.Errorf("%s leads, it was %s", c.cfgs[got].Name, c.cfgs[leader].Name)
	}
	c.submit("without it")
	c.checkDigestsEqual()
}

// TestDivergedLeaderStops checks C1. Another master becomes the leader.
func TestDivergedLeaderStops(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	c := newTestCluster(t, 3, nil)
	c.startAll()
	c.submit("before")
	at := c.leader()
	c.corruptState(c.nodes[at])
	if _, _, err := c.nodes[at].Propose(t.Context(), submitCommand("noticed")); err != nil {
		t.Fatal(err)
	}
	c.awaitDivergenceExit(at)
	c.submit("by the next")
	c.checkDigestsEqual()
}

// If only two masters are up and their states differ, neither is known to be wrong. Both keep
// running until a third master breaks the tie.
func TestDivergenceWithoutMajority(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	c := newTestCluster(t, 3, nil)
	c.startAll()
	c.submit("before")
	c.leader()
	down := c.follower()
	c.stop(down)
	c.leader()
	at := c.follower()
	c.corruptState(c.nodes[at])
	id := c.submit("after")
	eventually(t, "the leader knows that they differ", func() bool {
		l := c.nodes[c.leader()]
		for _, m := range divergence.ReportedHashes(l.peers, l.cfg.Version) {
			if own := l.applier.Hashes().At(m.Index); own.Index != 0 && own.Hash != m.Hash {
				return true
			}
		}
		return false
	})
	c.submit("they go on")
	for _, n := range c.nodes {
		if n != nil {
			eventually(t, n.cfg.Name+" raises the alarm", func() bool { return slices.Contains(n.Status().Alarms, AlarmDiverged) })
		}
	}
	c.start(down)
	eventually(t, "the third has caught up", func() bool { return hasTask(c.nodes[down], id) })
	c.submit("now there is a majority")
	c.awaitDivergenceExit(at)
	c.checkDigestsEqual()
	for _, n := range c.nodes {
		if n != nil {
			eventually(t, n.cfg.Name+" takes the alarm back", func() bool { return !slices.Contains(n.Status().Alarms, AlarmDiverged) })
		}
	}
}
