package cluster

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/security/trust"
)

// Members that are busy or distant must not be considered dead.
func TestSlowMembers(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	key, err := trust.ParseKey(trust.NewKey())
	if err != nil {
		t.Fatal(err)
	}
	c := newTestCluster(t, 3, func(_ int, cfg *Config) {
		cfg.Heartbeat = 2 * time.Second // as with --raft-timing wan
		cfg.Negotiator = newMasterNegotiator(t, key, cfg.Name)
		cfg.hooks.beforePong = func(ctx context.Context) { await.Sleep(ctx, 2*peers.OptionalTimeout) }
	})
	c.startAll()
	if got := c.nodes[c.leader()].FeatureLevel(); got != fsm.Level {
		t.Fatalf("the cluster has formed at level %d, want %d", got, fsm.Level)
	}
	t.Run("finalize", func(t *testing.T) {
		err := c.nodes[c.leader()].Finalize(t.Context(), fsm.Level+1, true)
		if !errors.Is(err, fault.ErrCannotRaiseLevel) || strings.Count(err.Error(), "runs version test") != 3 {
			t.Errorf("got %v, want the versions of all three members", err)
		}
	})
	t.Run("lock", func(t *testing.T) {
		if err := c.nodes[c.leader()].SetLock(t.Context(), false, true); err != nil {
			t.Error(err)
		}
	})
	t.Run("rejoin", func(t *testing.T) {
		lead := c.nodes[c.leader()]
		_, err := lead.members.ReplaceMember(t.Context(), lead.replica.Raft(), lead.peers.Others()[0], 0)
		if !errors.Is(err, fault.ErrMemberExists) {
			t.Errorf("got %v, want to hear that the member is alive", err)
		}
	})
	t.Run("remove", func(t *testing.T) {
		lead := c.nodes[c.leader()]
		if err := lead.members.CheckQuorumWithout(t.Context(), lead.replica.Raft(), lead.peers.Others()[0]); err != nil {
			t.Error(err)
		}
	})
	t.Run("transfer", func(t *testing.T) {
		to := c.follower()
		if err := c.nodes[c.leader()].Transfer(t.Context(), c.cfgs[to].Name); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the named member leads", func() bool { return c.leader() == to })
	})
}

// A member that never responds blocks only the changes that need every member.
func TestChangesWithUnresponsiveMember(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	var silent [3]atomic.Bool
	c := newTestCluster(t, 3, func(i int, cfg *Config) {
		cfg.hooks.beforePong = func(context.Context) {
			if silent[i].Load() {
				<-t.Context().Done()
			}
		}
	})
	c.startAll()
	lead, gone := c.nodes[c.leader()], c.follower()
	name := c.cfgs[gone].Name
	silent[gone].Store(true)
	if err := lead.members.CheckLevelSupported(t.Context(), fsm.Level, peers.MemberTimeout); err == nil || !strings.Contains(err.Error(), "no answer from "+name+":") {
		t.Errorf("got %v, want to hear that only %s is silent", err, name)
	}
	who := raft.Server{ID: c.nodes[gone].peers.Self, Suffrage: raft.Voter}
	if err := lead.members.CheckQuorumWithout(t.Context(), lead.replica.Raft(), who); err != nil {
		t.Errorf("%s cannot be removed: %v", name, err)
	}
}
