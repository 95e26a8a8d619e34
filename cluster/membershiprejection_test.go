package cluster

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/upkeep/membership"
)

// Invalid removals and those that would leave no quorum are rejected. A leader transfers leadership
// before it is removed.
func TestUnsafeMembershipChangesAreRejected(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	c := newTestCluster(t, 3, nil)
	c.startAll()
	at := c.leader()
	lead := c.nodes[at]
	if err := lead.RemoveMember(t.Context(), "n9"); !errors.Is(err, fault.ErrNoMember) {
		t.Errorf("removed an unknown member: %v", err)
	}
	if err := c.nodes[c.follower()].RemoveMember(t.Context(), "n1"); err == nil {
		t.Error("a follower removed a member")
	}
	// A change is rejected while another change is in progress.
	lead.members.Locker().Lock()
	if err := lead.RemoveMember(t.Context(), "n1"); !errors.Is(err, fault.ErrChangeInProgress) {
		t.Errorf("changed during a change: %v", err)
	}
	lead.members.Locker().Unlock()
	// Two of three masters are up. Removing one of them would leave only one of two up.
	down := c.follower()
	other := 3 - at - down
	c.crash(down)
	if err := lead.RemoveMember(t.Context(), c.cfgs[other].Name); !errors.Is(err, fault.ErrWouldLoseQuorum) {
		t.Errorf("removed the last follower that answers: %v", err)
	}
	// The master that is down can be removed. The leader can then be removed too, after it has
	// transferred leadership to the remaining follower.
	if err := lead.RemoveMember(t.Context(), c.cfgs[down].Name); err != nil {
		t.Fatal(err)
	}
	moved, ok := errors.AsType[*leader.NotLeaderError](lead.RemoveMember(t.Context(), c.cfgs[at].Name))
	if !ok || moved.Leader.Name != c.cfgs[other].Name {
		t.Fatalf("the leader did not hand over before its removal: %+v", moved)
	}
	if err := c.nodes[other].RemoveMember(t.Context(), c.cfgs[at].Name); err != nil {
		t.Fatal(err)
	}
	awaitFault(t, lead, fault.Identity)
	c.nodes[at] = nil
	c.awaitVoters(c.cfgs[other].Name)
	if err := c.nodes[other].RemoveMember(t.Context(), c.cfgs[other].Name); !errors.Is(err, fault.ErrWouldLoseQuorum) {
		t.Errorf("removed the last voter: %v", err)
	}
	c.submit("the cluster works on")
}

func TestInvalidJoinersAreRejected(t *testing.T) {
	c := newTestCluster(t, 3, nil)
	c.startAll()
	lead := c.nodes[c.leader()]
	eventually(t, "all are recorded", func() bool { return len(lead.state.Members()) == 3 })
	before := len(lead.peers.Servers())
	refused := func(row string, change func(cfg *Config), want string) {
		t.Run(row, func(t *testing.T) {
			cfg := c.cfgs[c.addJoiner("n4")]
			c.cfgs, c.nodes = c.cfgs[:3], c.nodes[:3]
			change(&cfg)
			n, err := Start(t.Context(), cfg)
			if err != nil {
				t.Fatal(err)
			}
			if err := awaitFault(t, n, fault.Identity); !strings.Contains(err.Error(), want) {
				t.Errorf("ended with %q, want %q", err, want)
			}
			if got := len(lead.peers.Servers()); got != before {
				t.Errorf("%d members, want %d", got, before)
			}
		})
	}
	live := c.cfgs[1]
	refused("name of a live member", func(cfg *Config) { cfg.Name = "n2" },
		"n2 is n2@"+live.Bind+", incarnation "+c.nodes[1].dir.Identity().Incarnation)
	refused("rejoin while the member lives", func(cfg *Config) { cfg.Name, cfg.Rejoin = "n2", true }, "is alive at "+live.Bind)
	refused("gRPC address of a member", func(cfg *Config) { cfg.GRPC = live.GRPC }, "is n2's")
	refused("address that cannot be dialled back", func(cfg *Config) { cfg.Advertise = freeAddr(t) }, fault.ErrUnreachable.Error())
	refused("somebody else answers", func(cfg *Config) { cfg.Advertise = live.Bind }, "answers at "+live.Bind)
	c.submit("the cluster works on")
}

// A follower responds with the leader's address.
func TestJoinAtFollowerIsRedirected(t *testing.T) {
	c := newTestCluster(t, 3, nil)
	c.startAll()
	at := c.follower()
	_, err := c.nodes[at].AddMember(t.Context(), membership.Joiner{Name: "n4", Raft: freeAddr(t)})
	if nl, ok := errors.AsType[*leader.NotLeaderError](err); !ok || nl.Leader.GRPC != c.cfgs[c.leader()].GRPC {
		t.Errorf("got %v, want the leader's address", err)
	}
}

// Two of five masters are down. No running master may be removed, because only two of the remaining
// four would respond.
func TestRemovalRequiresReachableQuorum(t *testing.T) {
	c := newTestCluster(t, 5, nil)
	c.startAll()
	at := c.leader()
	lead := c.nodes[at]
	var down []int
	for i := range c.nodes {
		if i != at && len(down) < 2 {
			down = append(down, i)
			c.crash(i)
		}
	}
	for i := range c.nodes {
		if i == at || c.nodes[i] == nil {
			continue
		}
		if err := lead.RemoveMember(t.Context(), c.cfgs[i].Name); !errors.Is(err, fault.ErrWouldLoseQuorum) {
			t.Errorf("removed %s although two of the four left are down: %v", c.cfgs[i].Name, err)
		}
	}
	if err := lead.RemoveMember(t.Context(), c.cfgs[down[0]].Name); err != nil {
		t.Errorf("one that is down cannot go: %v", err)
	}
	c.submit("the cluster works on")
}

// A joined master that has lost its log must never start afresh under its old identity.
func TestJoinedMasterWithoutLogFailsToStart(t *testing.T) {
	c := newTestCluster(t, 1, nil)
	c.startAll()
	c.leader()
	at := c.addJoiner("n2")
	n := c.start(at)
	eventually(t, "it is adopted", func() bool { return n.ClusterID() != "" })
	c.crash(at)
	for _, name := range []string{"wal", "snapshots"} {
		_ = os.RemoveAll(filepath.Join(c.cfgs[at].DataDir, name))
	}
	if err := os.Remove(filepath.Join(c.cfgs[at].DataDir, "raft.db")); err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}
	_, err := Start(t.Context(), c.cfgs[at])
	if f, ok := errors.AsType[*fault.Error](err); !ok || f.Kind != fault.Disk {
		t.Errorf("a member without its log started: %v", err)
	}
}

// A master that finds no cluster to join stops with the fault kind NoLeader.
func TestNoClusterToJoin(t *testing.T) {
	c := newTestCluster(t, 1, nil)
	at := c.addJoiner("n2")
	c.cfgs[at].Join = func(context.Context, []string, membership.Joiner) (membership.Admission, error) {
		return membership.Admission{}, &fault.Error{Kind: fault.NoLeader, Err: syscall.ECONNREFUSED}
	}
	awaitFault(t, c.start(at), fault.NoLeader)
	c.nodes[at] = nil
}
