package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/security/trust"
)

// The feature level is raised only if every member responds and supports the requested level.
func TestFinalizeAsksEveryMember(t *testing.T) {
	c := newTestCluster(t, 3, nil)
	c.startAll()
	lead := c.nodes[c.leader()]
	follower := c.follower()
	wantRejected := func(level uint32, dryRun bool, reason string) {
		t.Helper()
		if err := lead.Finalize(t.Context(), level, dryRun); !errors.Is(err, fault.ErrCannotRaiseLevel) || !strings.Contains(err.Error(), reason) {
			t.Errorf("finalize %d: got %v, want a refusal with %q", level, err, reason)
		}
		if got := lead.FeatureLevel(); got != fsm.Level {
			t.Fatalf("the table is at level %d", got)
		}
	}
	for _, dryRun := range []bool{true, false} {
		if err := lead.Finalize(t.Context(), fsm.Level, dryRun); err != nil {
			t.Errorf("the present level: %v", err)
		}
		wantRejected(fsm.Level+1, dryRun, fmt.Sprintf("n1 runs version test, which supports level %d", fsm.Level))
		if err := lead.Finalize(t.Context(), 2, dryRun); err != nil {
			t.Errorf("a level that it has passed: %v", err)
		}
	}
	if _, moved := errors.AsType[*leader.NotLeaderError](c.nodes[follower].Finalize(t.Context(), fsm.Level, false)); !moved {
		t.Error("a follower took it")
	}
	name := c.cfgs[follower].Name
	c.crash(follower)
	if err := lead.members.CheckLevelSupported(t.Context(), 1, peers.MemberTimeout); !errors.Is(err, fault.ErrCannotRaiseLevel) || !strings.Contains(err.Error(), "no answer from "+name) {
		t.Errorf("with %s down: %v", name, err)
	}
}

// A node stops when it applies an entry that raises the feature level above the level that it
// supports, although it can decode the entry itself.
func TestNodeStopsAtUnsupportedFeatureLevel(t *testing.T) {
	c := newTestCluster(t, 1, nil)
	c.startAll()
	n := c.nodes[c.leader()]
	eventually(t, "the level is raised", func() bool { // retry, because the leader corrects the forged member record
		member := &fsmpb.SetMember{Name: "n1", ServerId: string(n.peers.Self), Level: fsm.Level + 1}
		_, _, _ = n.Propose(t.Context(), &fsmpb.Command{Kind: &fsmpb.Command_SetMember{SetMember: member}})
		res, _, err := n.Propose(t.Context(), &fsmpb.Command{Kind: &fsmpb.Command_Finalize{Finalize: &fsmpb.Finalize{Level: fsm.Level + 1}}})
		return err != nil || res.Outcome == fsm.Accepted
	})
	if err := awaitFault(t, n, fault.Identity); !errors.Is(err, fsm.ErrNewer) || !strings.Contains(err.Error(), fmt.Sprint("raised to ", fsm.Level+1)) {
		t.Errorf("ended with %v", err)
	}
}

// After all masters have restarted, the first leader has not applied anything yet. It must not
// mistake the cluster for a new one and raise the feature level, which would prevent a downgrade.
func TestRestartDoesNotFinalize(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	c := startAtFloor(t, time.Hour)
	c.start(2)
	c.checkDigestsEqual()
	for i := range c.nodes {
		c.crash(i)
	}
	c.startAll()
	c.submit("after")
	if got := c.nodes[c.leader()].FeatureLevel(); got != feature.Floor {
		t.Errorf("the table is at level %d, want %d", got, feature.Floor)
	}
}

// startAtFloor starts two of three masters. The missing one keeps the new cluster at feature.Floor.
func startAtFloor(t *testing.T, finalizeAfter time.Duration) *testCluster {
	t.Helper()
	key, err := trust.ParseKey(trust.NewKey())
	if err != nil {
		t.Fatal(err)
	}
	c := newTestCluster(t, 3, func(_ int, cfg *Config) {
		cfg.Negotiator = newMasterNegotiator(t, key, cfg.Name)
		cfg.FinalizeAfter = finalizeAfter
	})
	c.prepareLockedDirectories()
	c.start(0)
	c.start(1)
	c.submit("before")
	return c
}

// awaitPlan waits until all masters plan to finalize at the same time, which is later than after.
func (c *testCluster) awaitPlan(after time.Time) (at time.Time) {
	c.t.Helper()
	eventually(c.t, "all masters have the same plan", func() bool {
		at, _ = c.nodes[0].PlannedFinalize()
		differs := func(n *Node) bool { own, _ := n.PlannedFinalize(); return !own.Equal(at) }
		return at.After(after) && !slices.ContainsFunc(c.nodes, differs)
	})
	return at
}

func TestThePeriodOfAnUpgradeSurvivesRestartsButNoRollback(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	c := startAtFloor(t, time.Hour)
	c.start(2)
	planned := c.awaitPlan(time.Now())
	for i := range c.nodes {
		c.crash(i)
	}
	c.startAll()
	c.submit("after")
	if got := c.awaitPlan(time.Now()); !got.Equal(planned) {
		t.Errorf("after a restart, the upgrade is finalized at %v, want %v", got, planned)
	}
	// This is how a leader records a member that runs the previous release again.
	eventually(t, "the rollback is recorded", func() bool {
		lead := c.nodes[c.leader()]
		rolledBack := proto.CloneOf(lead.state.Member(lead.cfg.Name))
		if rolledBack == nil {
			return false
		}
		rolledBack.Level = feature.Floor
		_, _, err := lead.Propose(t.Context(), &fsmpb.Command{Kind: &fsmpb.Command_SetMember{SetMember: rolledBack}})
		lead.members.Wake()
		return err == nil
	})
	c.awaitPlan(planned)
}

func TestAnUpgradeIsFinalizedUnlessItIsHeld(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	c := startAtFloor(t, 0)
	setHold := func(isHeld bool) {
		eventually(t, "the hold is changed", func() bool { return c.nodes[c.leader()].HoldUpgrade(t.Context(), isHeld, false) == nil })
	}
	setHold(true)
	for _, n := range c.nodes[:2] {
		if _, isHeld := n.PlannedFinalize(); !isHeld {
			t.Fatalf("the hold was acknowledged before %s had stored it", n.cfg.Name)
		}
	}
	c.start(2)
	first := c.leader()
	c.crash(first)
	c.submit("under another leader")
	c.start(first)
	for _, n := range c.nodes {
		eventually(t, "every master knows of the hold", func() bool { _, isHeld := n.PlannedFinalize(); return isHeld })
	}
	c.checkDigestsEqual()
	if got := c.nodes[c.leader()].FeatureLevel(); got != feature.Floor {
		t.Fatalf("the held upgrade is at level %d", got)
	}
	setHold(false)
	eventually(t, "the upgrade is finalized", func() bool { return c.nodes[c.leader()].FeatureLevel() == fsm.Level })
	if err := c.nodes[c.leader()].HoldUpgrade(t.Context(), true, false); err == nil {
		t.Error("a finalized upgrade was held")
	}
}
