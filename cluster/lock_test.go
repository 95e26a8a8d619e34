package cluster

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cluster/store/logstore"
	"github.com/taskraft/taskraft/cluster/upkeep/membership"
	"github.com/taskraft/taskraft/internal/security/trust"
)

func newMasterNegotiator(t *testing.T, k *trust.Key, name string) *trust.Negotiator {
	t.Helper()
	p, err := trust.FromKeys([]*trust.Key{k}, trust.Master, name)
	if err != nil {
		t.Fatal(err)
	}
	return trust.NewNegotiator(p, false)
}

// A cluster that is formed with a key is locked immediately. It can be unlocked and locked again
// only while all members respond. A member that restarts, with or without its log, keeps its lock
// state.
func TestLock(t *testing.T) {
	key, err := trust.ParseKey(trust.NewKey())
	if err != nil {
		t.Fatal(err)
	}
	c := newTestCluster(t, 3, func(_ int, cfg *Config) { cfg.Negotiator = newMasterNegotiator(t, key, cfg.Name) })
	c.startAll()
	plain := func(want bool, nodes ...*Node) {
		t.Helper()
		for _, n := range nodes {
			if n.cfg.Negotiator.AllowsPlaintext() != want {
				t.Errorf("%s speaks plain text: %t, want %t", n.cfg.Name, !want, want)
			}
		}
	}
	eventually(t, "the table says that the cluster is locked", func() bool { return c.nodes[c.leader()].state.ClusterLock().Locked })
	plain(false, c.nodes...)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	eventually(t, "the cluster is unlocked", func() bool { return c.nodes[c.leader()].SetLock(ctx, false, false) == nil })
	plain(true, c.nodes...)

	down := c.follower()
	c.stop(down)
	eventually(t, "the lock is refused without all members", func() bool {
		err := c.nodes[c.leader()].SetLock(ctx, true, false)
		return errors.Is(err, fault.ErrCannotChangeLock) && strings.Contains(err.Error(), "does not answer")
	})
	c.cfgs[down].Negotiator = newMasterNegotiator(t, key, c.cfgs[down].Name)
	c.start(down)
	plain(true, c.nodes[down])
	eventually(t, "all answer", func() bool { return c.nodes[c.leader()].SetLock(ctx, true, false) == nil })
	plain(false, c.nodes...)

	c.stop(down)
	c.cfgs[down].Negotiator = nil
	_, err = Start(ctx, c.cfgs[down])
	if f, ok := errors.AsType[*fault.Error](err); !ok || f.Kind != fault.Identity || !errors.Is(err, membership.ErrNoKey) {
		t.Errorf("a member without its key: %v, want %v", err, membership.ErrNoKey)
	}
}

// prepareLockedDirectories creates the data directories of a cluster that has just been formed with
// a key, and whose masters have not started Raft yet.
func (c *testCluster) prepareLockedDirectories() {
	c.t.Helper()
	var dirs []*datadir.Dir
	var peers []datadir.Peer
	for _, cfg := range c.cfgs {
		d, err := datadir.Open(cfg.DataDir, datadir.Options{Create: true, Name: cfg.Name})
		if err != nil {
			c.t.Fatal(err)
		}
		log, err := logstore.Open(logstore.Config{Path: d.LogPath(), Logger: cfg.Logger})
		if err == nil {
			err = log.Close()
		}
		if err != nil {
			c.t.Fatal(err)
		}
		dirs = append(dirs, d)
		peers = append(peers, datadir.Peer{Name: cfg.Name, Incarnation: d.Identity().Incarnation, Raft: cfg.Bind})
	}
	id := datadir.NewID()
	for _, d := range dirs {
		if err := errors.Join(d.SetSecurity(datadir.Security{Locked: true}), d.Adopt(id, peers), d.Close()); err != nil {
			c.t.Fatal(err)
		}
	}
}

// If a member is down at the first election, the first entry does not record that the cluster is locked.
// A master that joins then is still locked, and the state records the lock soon afterwards.
func TestJoinLockedClusterWithoutLockInState(t *testing.T) {
	key, err := trust.ParseKey(trust.NewKey())
	if err != nil {
		t.Fatal(err)
	}
	c := newTestCluster(t, 3, func(_ int, cfg *Config) { cfg.Negotiator = newMasterNegotiator(t, key, cfg.Name) })
	c.prepareLockedDirectories()
	c.start(0)
	c.start(1)
	lead := c.nodes[c.leader()]
	at := c.addJoiner("n4")
	c.cfgs[at].Negotiator = newMasterNegotiator(t, key, "n4")
	joined := c.start(at)
	eventually(t, "n4 is a member", func() bool { return joined.ClusterID() == lead.ClusterID() })
	if joined.cfg.Negotiator.AllowsPlaintext() {
		t.Error("a master that joined a locked cluster speaks plain text")
	}
	c.start(2)
	c.awaitVoters("n1", "n2", "n3", "n4")
	for _, n := range c.nodes {
		eventually(t, "every master has the lock from the table", func() bool { kept, _, _ := n.dir.Security(); return kept.Changes > 0 })
		if l := n.state.ClusterLock(); !l.Locked || n.cfg.Negotiator.AllowsPlaintext() {
			t.Errorf("%s has %+v and speaks plain text: %t", n.cfg.Name, l, n.cfg.Negotiator.AllowsPlaintext())
		}
	}
}
