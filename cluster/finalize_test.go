package cluster

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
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
		wantRejected(0, dryRun, "cannot be lowered")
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
	key, err := trust.ParseKey(trust.NewKey())
	if err != nil {
		t.Fatal(err)
	}
	c := newTestCluster(t, 3, func(_ int, cfg *Config) { cfg.Negotiator = newMasterNegotiator(t, key, cfg.Name) })
	c.prepareLockedDirectories()
	c.start(0)
	c.start(1) // the third master stays down for now
	c.submit("before")
	c.start(2)
	c.checkDigestsEqual()
	for i := range c.nodes {
		c.crash(i)
	}
	c.startAll()
	c.submit("after")
	if got := c.nodes[c.leader()].FeatureLevel(); got != 1 {
		t.Errorf("the table is at level %d, want 1", got)
	}
}
