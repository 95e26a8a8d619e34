package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/consensus/transport"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cluster/store/logstore"
	"github.com/taskraft/taskraft/cluster/upkeep/membership"
	"github.com/taskraft/taskraft/internal/testing/invariant"
)

func errText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// A master loses its disk and returns at its old address. An entry is on masters A and B, then B is
// wiped and A goes down. C lacks the entry, and must not win an election with B's vote.
func TestWipedMasterDoesNotVote(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	const a, b, wiped = 0, 1, 1
	var asked atomic.Int64
	c := newTestCluster(t, 3, func(i int, cfg *Config) {
		cfg.Heartbeat = 200 * time.Millisecond
	})
	addrB := c.cfgs[b].Bind
	c.cfgs[2].hooks.dial = func(ctx context.Context, addr string) (net.Conn, error) {
		if addr == addrB {
			asked.Add(1)
		}
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}
	c.startAll()
	if at := c.leader(); at != a {
		if err := c.nodes[at].Transfer(t.Context(), c.cfgs[a].Name); err != nil {
			t.Fatal(err)
		}
	}
	c.submit("on all")
	c.checkDigestsEqual()
	c.crash(2)
	id := c.submit("on A and B")
	eventually(t, "B has it", func() bool { return hasTask(c.nodes[b], id) })
	c.crash(a)
	c.crash(b)

	if err := os.RemoveAll(c.cfgs[b].DataDir); err != nil {
		t.Fatal(err)
	}
	normal := c.cfgs[b]
	c.cfgs[b].hooks.dial = func(context.Context, string) (net.Conn, error) {
		return nil, syscall.ECONNREFUSED // B does not learn of the cluster, so it keeps running
	}
	c.start(wiped)
	survivor := c.start(2)
	asked.Store(0)
	eventually(t, "C has asked B for its vote many times", func() bool { return asked.Load() > 10 })
	if l, _ := survivor.Leader(); l.Name != "" {
		t.Fatal(invariant.Violation("S18", "%+v was elected without the entry", l))
	}
	c.crash(wiped)

	c.cfgs[b] = normal
	err := awaitFault(t, c.start(wiped), fault.Identity)
	if !strings.Contains(err.Error(), "remove and re-add this member") {
		t.Errorf("the wiped master ended with %v", err)
	}
	c.nodes[wiped] = nil
	c.start(a)
	c.checkTasksReplicated(id)
}

func TestDifferentPeerListsPreventFormation(t *testing.T) {
	c := newTestCluster(t, 3, nil)
	c.cfgs[1].Peers = append([]peers.Peer(nil), c.cfgs[1].Peers...)
	c.cfgs[1].Peers[2].Raft = freeAddr(t)
	c.start(0)
	c.start(1)
	var fault error
	eventually(t, "one of them refuses", func() bool {
		fault = errors.Join(c.nodes[0].Err(), c.nodes[1].Err())
		return fault != nil
	})
	for _, cfg := range c.cfgs[:2] {
		if text := membership.FormatPeerList(cfg.sortedPeers()); !strings.Contains(fault.Error(), text) {
			t.Errorf("%q does not show the list %s", fault, text)
		}
	}
}

// A master starts with the data of another cluster. It must stop with an error that shows both
// cluster ids.
func TestMasterOfAnotherClusterStopsOnContact(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	c := newTestCluster(t, 3, nil)
	c.startAll()
	ours := c.nodes[c.leader()].ClusterID()
	for i := range c.nodes {
		c.crash(i)
	}
	foreign := newTestCluster(t, 3, func(i int, cfg *Config) { cfg.Bind, cfg.Peers = c.cfgs[i].Bind, c.cfgs[i].Peers })
	foreign.startAll()
	theirs := foreign.nodes[foreign.leader()].ClusterID()
	for i := range foreign.nodes {
		foreign.crash(i)
	}

	c.start(0)
	c.start(1)
	stray := foreign.start(2)
	err := awaitFault(t, stray, fault.Identity)
	foreign.nodes[2] = nil
	if !strings.Contains(err.Error(), ours) || !strings.Contains(err.Error(), theirs) {
		t.Errorf("%q does not show both cluster ids, %s and %s", err, ours, theirs)
	}
	c.submit("the cluster works on")
}

func TestCloneOfLiveMasterFailsToStart(t *testing.T) {
	c := newTestCluster(t, 3, nil)
	c.startAll()
	c.leader()
	at := c.follower()
	c.crash(at)
	clone := c.cfgs[at]
	clone.DataDir = filepath.Join(t.TempDir(), "clone")
	if err := os.CopyFS(clone.DataDir, os.DirFS(c.cfgs[at].DataDir)); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(clone.DataDir, 0o700); err != nil {
		t.Fatal(err)
	}
	c.start(at)
	clone.Bind = freeAddr(t) // the original may not have connected to any other master yet
	n, err := Start(t.Context(), clone)
	if err == nil {
		n.shutdown(nil)
	}
	if f, ok := errors.AsType[*fault.Error](err); !ok || f.Kind != fault.Identity {
		t.Fatalf("the clone starts with %v, want a fault of its identity", err)
	}
	id := c.submit("the cluster works on")
	eventually(t, "the original has the task", func() bool { return hasTask(c.nodes[at], id) })
}

// A clone that cannot reach the original master learns from the other masters that it is a
// duplicate.
func TestMasterRejectedAsDuplicateStops(t *testing.T) {
	n := newTestCluster(t, 1, nil).start(0)
	n.onHandshakeRejected(&transport.RefusedError{Reason: transport.Duplicate})
	awaitFault(t, n, fault.Identity)
}

func TestSingleMasterChangesAddress(t *testing.T) {
	c := newTestCluster(t, 1, nil)
	c.startAll()
	c.leader()
	c.stop(0)
	c.cfgs[0].Bind = freeAddr(t)
	c.cfgs[0].Peers = []peers.Peer{{Name: "n1", Raft: c.cfgs[0].Bind}}
	c.start(0)
	c.awaitAddressesRecorded()
}

func TestEditedPeersDoNotStopAMemberOrAddOne(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	c := newTestCluster(t, 1, nil)
	c.startAll()
	task := c.submit("before")
	c.stop(0)
	list := append(c.cfgs[0].Peers, peers.Peer{Name: "n2", Raft: freeAddr(t)}, peers.Peer{Name: "n3", Raft: freeAddr(t)})
	logged := &testOutput{w: new(strings.Builder)}
	c.cfgs[0].Peers, c.cfgs[0].Logger = list, slog.New(slog.NewTextHandler(logged, nil))
	c.start(0)
	if !hasTask(c.nodes[c.leader()], task) {
		t.Error(invariant.Violation("S1", "the task is lost"))
	}
	eventually(t, "a warning about --peers", func() bool {
		logged.mu.Lock()
		defer logged.mu.Unlock()
		return strings.Contains(fmt.Sprint(logged.w), "--peers does not change the members")
	})
	c.cfgs = append(c.cfgs, testConfig(t, list, 1))
	c.nodes = append(c.nodes, nil)
	if err := awaitFault(t, c.start(1), fault.Identity); !strings.Contains(err.Error(), "start this one with --join") {
		t.Errorf("the new master exited with %v", err)
	}
	c.nodes[1] = nil
	c.awaitVoters("n1")
}

// TestFormationResumes crashes a single master between the steps of its formation.
func TestFormationResumes(t *testing.T) {
	steps := []struct {
		name string
		upTo func(t *testing.T, d *datadir.Dir, self peers.Peer)
	}{
		{"incarnation drawn", func(*testing.T, *datadir.Dir, peers.Peer) {}},
		{"log created", func(t *testing.T, d *datadir.Dir, _ peers.Peer) { openLog(t, d).Close() }},
		{"cluster adopted", func(t *testing.T, d *datadir.Dir, self peers.Peer) {
			openLog(t, d).Close()
			adopt(t, d, self)
		}},
		{"log stamped", func(t *testing.T, d *datadir.Dir, self peers.Peer) {
			openLog(t, d).Close()
			adopt(t, d, self)
			openLog(t, d).Close()
		}},
		{"term stored", func(t *testing.T, d *datadir.Dir, self peers.Peer) {
			openLog(t, d).Close()
			adopt(t, d, self)
			s := openLog(t, d)
			defer s.Close()
			if err := s.SetUint64([]byte("CurrentTerm"), 1); err != nil {
				t.Fatal(err)
			}
		}},
	}
	for _, step := range steps {
		t.Run(step.name, func(t *testing.T) {
			c := newTestCluster(t, 1, nil)
			d, err := datadir.Open(c.cfgs[0].DataDir, datadir.Options{Create: true, Name: "n1"})
			if err != nil {
				t.Fatal(err)
			}
			step.upTo(t, d, c.cfgs[0].Peers[0])
			incarnation := d.Identity().Incarnation
			if err := d.Close(); err != nil {
				t.Fatal(err)
			}
			c.startAll()
			c.submit("a")
			if got := c.nodes[0].dir.Identity().Incarnation; got != incarnation {
				t.Errorf("incarnation %s became %s", incarnation, got)
			}
		})
	}
}

func openLog(t *testing.T, d *datadir.Dir) *logstore.Store {
	t.Helper()
	s, err := logstore.Open(logstore.Config{Path: d.LogPath(), Owner: d.Identity().Owner(), Logger: discardLogger})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func adopt(t *testing.T, d *datadir.Dir, self peers.Peer) {
	t.Helper()
	own := d.Identity()
	if err := d.Adopt("c0ffee", []datadir.Peer{{Name: own.Name, Incarnation: own.Incarnation, Raft: self.Raft}}); err != nil {
		t.Fatal(err)
	}
}
