package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/upkeep/membership"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/testing/invariant"
)

// addJoiner configures a master that joins the cluster when it is started, and returns its index.
func (c *testCluster) addJoiner(name string) int {
	c.t.Helper()
	cfg := testConfig(c.t, []peers.Peer{{Name: name, Raft: freeAddr(c.t)}}, 0)
	cfg.Peers = nil
	cfg.Join = c.joinFunc()
	c.cfgs, c.nodes = append(c.cfgs, cfg), append(c.nodes, nil)
	return len(c.cfgs) - 1
}

// joinFunc returns a Config.Join function that tries the currently running masters in turn, as
// package client would.
func (c *testCluster) joinFunc() func(context.Context, []string, membership.Joiner) (membership.Admission, error) {
	nodes := slices.Clone(c.nodes)
	return func(ctx context.Context, _ []string, j membership.Joiner) (membership.Admission, error) {
		for {
			for _, n := range nodes {
				if n == nil || n.raftNode.Load() == nil {
					continue
				}
				a, err := n.AddMember(ctx, j)
				if _, moved := errors.AsType[*leader.NotLeaderError](err); !moved && !errors.Is(err, leader.ErrUncertain) && !errors.Is(err, leader.ErrStopped) {
					return a, err
				}
			}
			if !await.Sleep(ctx, 10*time.Millisecond) {
				return membership.Admission{}, ctx.Err()
			}
		}
	}
}

// awaitVoters waits until the members in the leader's configuration are exactly the named masters,
// and all of them are voters.
func (c *testCluster) awaitVoters(names ...string) {
	c.t.Helper()
	eventually(c.t, fmt.Sprintf("the voters are %v", names), func() bool {
		for _, n := range c.nodes {
			if n == nil {
				continue
			}
			if l, _ := n.Leader(); !l.Self {
				continue
			}
			var got []string
			for _, s := range n.peers.Servers() {
				if s.Suffrage != raft.Voter {
					return false
				}
				got = append(got, peers.NameOf(s.ID))
			}
			slices.Sort(got)
			return slices.Equal(got, names)
		}
		return false
	})
}

func TestMasterJoinsAndVotes(t *testing.T) {
	c := newTestCluster(t, 1, nil)
	c.startAll()
	ids := []uint64{c.submit("a")}
	for _, name := range []string{"n2", "n3"} {
		c.start(c.addJoiner(name))
		eventually(t, name+" knows its cluster", func() bool { return c.nodes[len(c.nodes)-1].ClusterID() == c.nodes[0].ClusterID() })
	}
	c.awaitVoters("n1", "n2", "n3")
	ids = append(ids, c.submit("b"))
	for _, n := range c.nodes {
		eventually(t, "every table has both tasks", func() bool { return hasTask(n, ids[0]) && hasTask(n, ids[1]) })
		eventually(t, "every member is recorded", func() bool { return len(n.state.Members()) == 3 })
	}
	// A master that has joined is a regular member. It restarts from its own data and can become
	// the leader, and the cluster keeps working without its original master.
	c.stop(1)
	c.start(1)
	c.stop(0)
	at := c.leader()
	if l, _ := c.nodes[at].Leader(); l.GRPC == "" {
		t.Errorf("leader %+v has no address", l)
	}
	c.submit("c")
	c.start(0)
	c.checkDigestsEqual()
}

func TestRemovedMasterStopsAndItsRecordIsDeleted(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	c := newTestCluster(t, 3, nil)
	c.startAll()
	leader := c.nodes[c.leader()]
	at := c.follower()
	name := c.cfgs[at].Name
	eventually(t, "all are recorded", func() bool { return len(leader.state.Members()) == 3 })
	if err := leader.RemoveMember(t.Context(), name); err != nil {
		t.Fatal(err)
	}
	err := awaitFault(t, c.nodes[at], fault.Identity)
	if !strings.Contains(err.Error(), "--join") {
		t.Errorf("the removed master ended with %v", err)
	}
	c.nodes[at] = nil
	eventually(t, "its record is gone", func() bool { return leader.state.Member(name) == nil })
	if got := len(leader.Members(t.Context())); got != 2 {
		t.Errorf("%d members, want 2", got)
	}
	// The removed master cannot run again with its old data.
	awaitFault(t, c.start(at), fault.Identity)
	c.nodes[at] = nil
	c.submit("the cluster works on")
	c.checkDigestsEqual()
}

// A member that repeats its join request, because it has missed the response, remains a voter. The
// request adds no log entry that the state machine does not see.
func TestRepeatedJoinIsIdempotent(t *testing.T) {
	c := newTestCluster(t, 3, nil)
	c.startAll()
	c.submit("before")
	leader, at := c.nodes[c.leader()], c.follower()
	j := membership.Joiner{Name: c.cfgs[at].Name, Raft: c.cfgs[at].Bind}
	for range 2 {
		a, err := leader.AddMember(t.Context(), j)
		if err != nil || a.ServerID != string(c.nodes[at].peers.Self) || len(a.Members) != 3 {
			t.Errorf("taken in again: %+v, %v", a, err)
		}
	}
	c.awaitVoters("n1", "n2", "n3")
	eventually(t, "the table was told of the log's last entry", func() bool {
		return leader.Position().Index == leader.raftNode.Load().raft.LastIndex()
	})
	c.checkDigestsEqual()
}

// Three masters start joining at the same time. Each waits for its turn, and all become voters.
func TestConcurrentJoinsAreSerialized(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	c := newTestCluster(t, 1, nil)
	c.startAll()
	c.leader()
	slow := make(chan struct{})
	for _, name := range []string{"n2", "n3", "n4"} {
		at := c.addJoiner(name)
		c.cfgs[at].hooks.beforeWrite = func() error { <-slow; return nil }
	}
	for i := 1; i < 4; i++ {
		c.start(i)
	}
	// No joiner can catch up yet, so one is admitted and the others wait.
	eventually(t, "one is a member, and the other two have to wait for it", func() bool {
		busy := 0
		for i := 1; i < 4; i++ {
			if _, err := c.nodes[0].AddMember(t.Context(), membership.Joiner{Name: c.cfgs[i].Name, Raft: c.cfgs[i].Bind}); errors.Is(err, fault.ErrChangeInProgress) {
				busy++
			}
		}
		return busy == 2
	})
	close(slow)
	c.awaitVoters("n1", "n2", "n3", "n4")
	c.submit("after")
	c.checkDigestsEqual()
}

// A follower loses its disk. With Rejoin and a quorum of the other masters, its new incarnation
// replaces the old one.
func TestWipedMasterRejoins(t *testing.T) {
	c := newTestCluster(t, 3, nil)
	c.startAll()
	id := c.submit("before")
	c.leader()
	at := c.follower()
	old := string(c.nodes[at].peers.Self)
	c.crash(at)
	if err := os.RemoveAll(c.cfgs[at].DataDir); err != nil {
		t.Fatal(err)
	}
	c.cfgs[at].Join, c.cfgs[at].Rejoin = c.joinFunc(), true
	n := c.start(at)
	c.awaitVoters("n1", "n2", "n3")
	eventually(t, "it has what was there", func() bool { return hasTask(n, id) })
	if got := string(n.peers.Self); got == old || peers.NameOf(n.peers.Self) != peers.NameOf(raft.ServerID(old)) {
		t.Errorf("%s came back as %s", old, got)
	}
	eventually(t, "its record is the new one's", func() bool {
		r := n.state.Member(c.cfgs[at].Name)
		return r.GetServerId() == string(n.peers.Self)
	})
	c.submit("after")
	c.checkDigestsEqual()
	// Further restarts keep the new identity, with or without --rejoin.
	now := n.peers.Self
	c.stop(at)
	c.cfgs[at].Join, c.cfgs[at].Rejoin = nil, false
	n = c.start(at)
	eventually(t, "it is back", func() bool { l, _ := n.Leader(); return l.Name != "" })
	if n.peers.Self != now {
		t.Errorf("%s restarted as %s", now, n.peers.Self)
	}
}

// A member is added while clients submit tasks and the leader crashes. No acknowledged task may be
// lost.
func TestMembersChangeUnderLoadAndLeaderChange(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	c := newTestCluster(t, 3, nil)
	c.startAll()
	c.leader()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	nodes := append([]*Node(nil), c.nodes...)
	var mu sync.Mutex
	var acked []uint64
	var load sync.WaitGroup
	for w := range 4 {
		load.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				for _, n := range nodes {
					res, _, err := n.Propose(ctx, submitCommand(fmt.Sprintf("%d-%d", w, i)))
					if err == nil && res.Outcome == fsm.Accepted {
						mu.Lock()
						acked = append(acked, res.IDs...)
						mu.Unlock()
					}
				}
			}
		})
	}
	busy := func() {
		t.Helper()
		mu.Lock()
		from := len(acked)
		mu.Unlock()
		eventually(t, "load goes on", func() bool { mu.Lock(); defer mu.Unlock(); return len(acked) > from+100 })
	}
	busy()
	fourth := c.addJoiner("n4")
	c.start(fourth)
	// The leader that admitted the new member crashes, and the next leader completes the join.
	c.crash(c.leader())
	eventually(t, "the fourth votes", func() bool {
		n := c.nodes[c.leader()]
		for _, s := range n.peers.Servers() {
			if peers.NameOf(s.ID) == "n4" {
				return s.Suffrage == raft.Voter
			}
		}
		return false
	})
	cancel()
	load.Wait()
	c.submit("after")
	for i, n := range c.nodes {
		if n == nil {
			c.start(i)
		}
	}
	c.awaitVoters("n1", "n2", "n3", "n4")
	c.checkDigestsEqual()
	for _, id := range acked {
		if !hasTask(c.nodes[fourth], id) {
			t.Fatal(invariant.Violation("S1", "task %d was acknowledged and is not in the new member's table", id))
		}
	}
}

// A new member that cannot catch up must not become a voter, and the cluster keeps working without
// it.
func TestNonVoterDoesNotCountForQuorum(t *testing.T) {
	c := newTestCluster(t, 1, nil)
	c.startAll()
	c.leader()
	at := c.addJoiner("n2")
	release := make(chan struct{})
	c.cfgs[at].hooks.beforeWrite = func() error { <-release; return nil }
	c.start(at)
	eventually(t, "it is a member", func() bool { return len(c.nodes[0].peers.Servers()) == 2 })
	c.submit("without it")
	for _, s := range c.nodes[0].peers.Servers() {
		if peers.NameOf(s.ID) == "n2" && s.Suffrage == raft.Voter {
			t.Error("a member that has nothing got a vote")
		}
	}
	close(release)
	c.awaitVoters("n1", "n2")
}
