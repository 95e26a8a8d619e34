package cluster

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/internal/testing/invariant"
)

// awaitAddressesRecorded waits until each master's Raft configuration lists every master as a
// voter, at its listen address.
func (c *testCluster) awaitAddressesRecorded() {
	c.t.Helper()
	for _, n := range c.nodes {
		eventually(c.t, "the configuration of "+n.cfg.Name+" has the new addresses", func() bool {
			servers := n.peers.Servers()
			return !slices.ContainsFunc(c.cfgs, func(cfg Config) bool {
				return !slices.ContainsFunc(servers, func(s raft.Server) bool { return string(s.Address) == cfg.Bind && s.Suffrage == raft.Voter })
			})
		})
	}
}

func TestMastersFindEachOtherAtNewAddresses(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.startAll()
	id := c.submit("before the move")
	var moved []peers.Peer
	for i := range c.cfgs {
		c.crash(i)
		c.cfgs[i].Bind = freeAddr(t)
		moved = append(moved, peers.Peer{Name: c.cfgs[i].Name, Raft: c.cfgs[i].Bind})
	}
	for i := range c.cfgs {
		c.cfgs[i].Peers = moved
	}
	c.startAll()
	if !hasTask(c.nodes[c.leader()], id) {
		t.Error(invariant.Violation("S1", "the task is lost"))
	}
	c.awaitAddressesRecorded()

	// One master changes its address again, and the other masters' peer lists are not updated.
	i := c.follower()
	c.crash(i)
	c.cfgs[i].Bind, c.cfgs[i].Peers = freeAddr(t), slices.Clone(moved)
	c.cfgs[i].Peers[i].Raft = c.cfgs[i].Bind
	c.start(i)
	c.awaitAddressesRecorded()
	c.checkDigestsEqual()

	// A copy of a running master must not be mistaken for that master at a new address.
	clone := c.cfgs[i]
	clone.DataDir = filepath.Join(t.TempDir(), "copy")
	clone.Bind = freeAddr(t)
	clone.Peers = slices.Clone(moved)
	clone.Peers[i].Raft = clone.Bind
	c.stop(i)
	if err := os.CopyFS(clone.DataDir, os.DirFS(c.cfgs[i].DataDir)); err != nil {
		t.Fatal(err)
	}
	c.start(i)
	n, err := Start(t.Context(), clone)
	if err == nil {
		defer n.shutdown(nil)
	}
	if err == nil || !strings.Contains(err.Error(), "another live process") {
		t.Errorf("the copy is refused with %v", err)
	}
}

// The test scales like a StatefulSet: the new masters start with the longer peer list, while the
// old masters still have the shorter list.
func TestAutoJoinScalesFromThreeToFive(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	t.Parallel()
	c := newTestCluster(t, 3, func(_ int, cfg *Config) { cfg.AutoJoin, cfg.RemoveReplacedAfter = true, time.Millisecond })
	c.startAll()
	c.submit("before")
	five := append(slices.Clone(c.cfgs[0].Peers), peers.Peer{Name: "n4", Raft: freeAddr(t)}, peers.Peer{Name: "n5", Raft: freeAddr(t)})
	admit := c.joinFunc()
	for i := 3; i < 5; i++ {
		cfg := testConfig(t, five, i)
		cfg.AutoJoin, cfg.Admit = true, admit
		c.cfgs, c.nodes = append(c.cfgs, cfg), append(c.nodes, nil)
		c.start(i)
	}
	c.awaitVoters("n1", "n2", "n3", "n4", "n5")
	c.checkDigestsEqual()
}

func TestDeadVoterIsRemovedOnceItIsReplaced(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	t.Parallel()
	c := newTestCluster(t, 3, func(_ int, cfg *Config) { cfg.RemoveReplacedAfter = time.Millisecond })
	c.startAll()
	c.submit("before")
	c.stop(2)
	lead := c.nodes[c.leader()]
	if got := lead.members.Replaced(lead.peers.Servers()); len(got) > 0 {
		t.Errorf("%v counts as replaced, and nobody has joined", got)
	}
	i := c.addJoiner("n4")
	c.cfgs[i].RemoveReplacedAfter = time.Millisecond
	c.start(i)
	c.awaitVoters("n1", "n2", "n4")
	n := c.nodes[i]
	if got := n.members.Replaced(lead.peers.Servers()); len(got) > 0 {
		t.Errorf("%v counts as replaced, and the cluster has its earlier size", got)
	}
}

// The master that changes its address has no peer list, and the other master has no quorum without
// it.
func TestJoinedMasterChangesAddress(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	t.Parallel()
	c := newTestCluster(t, 1, nil)
	c.startAll()
	c.leader()
	at := c.addJoiner("n2")
	c.start(at)
	c.awaitVoters("n1", "n2")
	c.stop(at)
	c.cfgs[at].Bind = freeAddr(t)
	c.start(at)
	c.awaitAddressesRecorded()
}

func TestRejoinAfterTwoMastersSwapAddresses(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.startAll()
	id := c.submit("before the swap")
	c.crash(0)
	c.crash(1)
	swapped := slices.Clone(c.cfgs[0].Peers)
	swapped[0].Raft, swapped[1].Raft = swapped[1].Raft, swapped[0].Raft
	for i := range 2 {
		c.cfgs[i].Bind, c.cfgs[i].Peers = swapped[i].Raft, swapped
		c.start(i)
	}
	c.submit("after the swap")
	c.checkDigestsEqual()

	c.crash(0)
	if err := os.RemoveAll(c.cfgs[0].DataDir); err != nil {
		t.Fatal(err)
	}
	c.leader()
	c.cfgs[0].Join, c.cfgs[0].Rejoin = c.joinFunc(), true
	n := c.start(0)
	eventually(t, "the wiped master has the task", func() bool { return hasTask(n, id) })
	c.awaitAddressesRecorded()
}
