package handover

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
)

// A handover to a follower that accepts no entries does not keep the leader from writing, either
// immediately or in a later term. The library's own transfer does (hashicorp/raft#696), which the
// test also checks to prove that it reproduces the problem.
func TestHandoverToHungFollowerDoesNotBlockWrites(t *testing.T) {
	library := func(_ context.Context, c *raftCluster) (err error) {
		eventually(t, "the hand-over before is given up", func() bool {
			err = c.nodes["n1"].LeadershipTransferToServer("n2", "n2").Error()
			return !errors.Is(err, raft.ErrLeadershipTransferInProgress)
		})
		return err
	}
	ours := func(ctx context.Context, c *raftCluster) error {
		n1 := c.nodes["n1"]
		return triggerElection(ctx, n1, n1.CurrentTerm(), func() error { return c.timeoutNow("n1", "n2") })
	}
	for _, c := range []struct {
		name     string
		handOver func(context.Context, *raftCluster) error
		want     error
	}{
		{"by the library", library, raft.ErrLeadershipTransferInProgress},
		{"by a TimeoutNow of ours", ours, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newRaftCluster(t)
			r.makeLeader("n1")
			r.hangs.Store(true)
			r.nodes["n1"].Apply([]byte("n2 does not take this"), testTimeout)
			<-r.hanging
			for range 2 {
				r.makeLeader("n1")
				ctx, cancel := context.WithTimeout(t.Context(), 2*raftTimeout)
				t.Log("handed over:", c.handOver(ctx, r))
				cancel()
			}
			r.makeLeader("n3")
			r.makeLeader("n1")
			eventually(t, "the leader's answer", func() bool {
				err := r.nodes["n1"].Apply([]byte("x"), testTimeout).Error()
				if errors.Is(err, c.want) {
					return true
				}
				r.makeLeader("n1")
				return false
			})
		})
	}
}

// raftCluster is a cluster of three plain hashicorp/raft nodes, n1 to n3.
type raftCluster struct {
	t          *testing.T
	nodes      map[raft.ServerID]*raft.Raft
	transports map[raft.ServerID]hangingTransport
	hangs      atomic.Bool
	hanging    chan struct{} // receives a value when an entry for n2 hangs
	testDone   chan struct{}
}

const raftTimeout = 200 * time.Millisecond

// hangingTransport blocks the entries for n2 but lets heartbeats through. That mimics a leader that
// is backing off from a follower that was down.
type hangingTransport struct {
	*raft.InmemTransport
	r *raftCluster
}

func (h hangingTransport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

func (h hangingTransport) AppendEntries(id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if id == "n2" && h.r.hangs.Load() && (req.PrevLogEntry > 0 || len(req.Entries) > 0) {
		select {
		case h.r.hanging <- struct{}{}:
		default:
		}
		<-h.r.testDone
		return errors.New("the test is over")
	}
	return h.InmemTransport.AppendEntries(id, to, req, resp)
}

func newRaftCluster(t *testing.T) *raftCluster {
	r := &raftCluster{
		t: t, nodes: map[raft.ServerID]*raft.Raft{}, transports: map[raft.ServerID]hangingTransport{},
		hanging: make(chan struct{}, 1), testDone: make(chan struct{}),
	}
	var conf raft.Configuration
	for _, id := range []raft.ServerID{"n1", "n2", "n3"} {
		addr, tr := raft.NewInmemTransport(raft.ServerAddress(id))
		r.transports[id] = hangingTransport{tr, r}
		conf.Servers = append(conf.Servers, raft.Server{ID: id, Address: addr})
	}
	for _, a := range r.transports {
		for id, b := range r.transports {
			a.Connect(raft.ServerAddress(id), b.InmemTransport)
		}
	}
	for _, s := range conf.Servers {
		c := raft.DefaultConfig()
		c.LocalID, c.Logger = s.ID, hclog.NewNullLogger()
		c.HeartbeatTimeout = raftTimeout
		c.ElectionTimeout = raftTimeout
		c.LeaderLeaseTimeout = raftTimeout
		store, snaps := raft.NewInmemStore(), raft.NewInmemSnapshotStore()
		if err := raft.BootstrapCluster(c, store, store, snaps, r.transports[s.ID], conf); err != nil {
			t.Fatal(err)
		}
		n, err := raft.NewRaft(c, noopFSM{}, store, store, snaps, r.transports[s.ID])
		if err != nil {
			t.Fatal(err)
		}
		r.nodes[s.ID] = n
		t.Cleanup(func() { n.Shutdown() })
	}
	t.Cleanup(func() { close(r.testDone) })
	return r
}

func (r *raftCluster) timeoutNow(from, to raft.ServerID) error {
	req := &raft.TimeoutNowRequest{ProtocolVersion: raft.ProtocolVersionMax}
	return r.transports[from].TimeoutNow(to, raft.ServerAddress(to), req, &raft.TimeoutNowResponse{})
}

// makeLeader waits until the node is the leader. It makes the node start an election as soon as the
// node has the current leader's log and term. An election in an older term would not depose that
// leader. Each term gets one request, so that a second one does not interrupt the election.
func (r *raftCluster) makeLeader(id raft.ServerID) {
	r.t.Helper()
	asked := uint64(0)
	eventually(r.t, string(id)+" leads", func() bool {
		for at, n := range r.nodes {
			term := n.CurrentTerm()
			if n.State() != raft.Leader || at == id || term == asked || r.nodes[id].LastIndex() < n.LastIndex() {
				continue
			}
			if r.nodes[id].CurrentTerm() != term {
				continue
			}
			asked = term
			if err := r.timeoutNow(at, id); err != nil {
				r.t.Log(err)
			}
		}
		return r.nodes[id].State() == raft.Leader
	})
}

// noopFSM is a raft.FSM that ignores all entries.
type noopFSM struct{}

func (noopFSM) Apply(*raft.Log) any                 { return nil }
func (noopFSM) Snapshot() (raft.FSMSnapshot, error) { return nil, errors.New("no table") }
func (noopFSM) Restore(r io.ReadCloser) error       { return r.Close() }

func TestOrderOfSuccessors(t *testing.T) {
	eligible := []successor{
		{ID: "full", diskLow: true},
		{ID: "slow", diskSlow: true},
		{ID: "behind", lag: 3},
		{ID: "first"},
		{ID: "second"},
	}
	var got []raft.ServerID
	for _, s := range rankSuccessors(eligible) {
		got = append(got, s.ID)
	}
	if diff := cmp.Diff([]raft.ServerID{"first", "second", "behind", "slow", "full"}, got); diff != "" {
		t.Error(diff)
	}
}

func TestLogLag(t *testing.T) {
	end := peers.LogEnd{Term: 3, Index: 100}
	for _, c := range []struct {
		name string
		seen peers.Pong
		want uint64
	}{
		{"all", peers.Pong{Log: end}, 0},
		{"fewer", peers.Pong{Log: peers.LogEnd{Term: 3, Index: 60}}, 40},
		{"others of an older term", peers.Pong{Log: peers.LogEnd{Term: 2, Index: 120}}, 1},
	} {
		if got := logLag(end, peers.State{Pong: c.seen}); got != c.want {
			t.Errorf("%s: lacks %d entries, want %d", c.name, got, c.want)
		}
	}
}

const testTimeout = time.Minute

func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	for !ok() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			t.Fatalf("not in time: %s", what)
		}
	}
}
