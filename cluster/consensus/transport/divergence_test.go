package transport

import (
	"testing"

	"github.com/hashicorp/raft"
)

// fastPathTransport enables the library's fast path, which handles heartbeats outside Raft's main
// loop.
type fastPathTransport struct{ *Raft }

func (f fastPathTransport) SetHeartbeatHandler(h func(raft.RPC)) {
	f.NetworkTransport.SetHeartbeatHandler(h)
}

// TestNoDivergence covers hashicorp/raft#695. A deposed leader that receives a client's entry right
// after its successor's heartbeat must not store the entry under the successor's term.
func TestNoDivergence(t *testing.T) {
	for range 5 {
		if got := deposeDuringWrite(t, func(r *Raft) raft.Transport { return r }); got != "Y" {
			t.Fatalf("applied %q where the cluster committed Y", got)
		}
	}
}

// TestFastPathDiverges shows that TestNoDivergence can detect the bug. The bug is a race, which the
// fast path nearly always triggers.
func TestFastPathDiverges(t *testing.T) {
	for range 50 {
		if got := deposeDuringWrite(t, func(r *Raft) raft.Transport { return fastPathTransport{r} }); got == "X" {
			return
		}
	}
	t.Error("no divergence in 50 tries: the library changed, or the test does not work any more")
}

// notifyingStore sends on stored after every write.
type notifyingStore struct {
	*raft.InmemStore
	stored chan struct{}
}

func (s notifyingStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

func (s notifyingStore) StoreLogs(l []*raft.Log) error {
	err := s.InmemStore.StoreLogs(l)
	s.stored <- struct{}{}
	return err
}

// deposeDuringWrite makes n1 the leader of term T, and commits W. Then n2, as the leader of T+1,
// sends its first heartbeat, a client proposes X to n1, and n2 replicates and commits Y at the
// index after W. It returns the entry that n1 has applied at that index: Y, or X if the log of n1
// has diverged. The test simulates n2 and n3.
func deposeDuringWrite(t *testing.T, wrap func(*Raft) raft.Transport) string {
	t.Helper()
	members, conf := openTrio(t)
	n1, n2 := members[0], members[1]
	for _, m := range members[1:] {
		m.tr.Serve(&testReplica{})
		done := make(chan struct{})
		go func() { defer close(done); serveAgreeingFollower(m.tr) }()
		t.Cleanup(func() { m.tr.Close(); <-done })
	}
	store := notifyingStore{n1.store, make(chan struct{}, 100)}
	n1.start(t, conf, store, wrap(n1.tr), nil)
	n1.elect(t)
	if err := n1.Apply([]byte("W"), 0).Error(); err != nil {
		t.Fatal(err)
	}
	<-n1.fsm
	last, err := n1.store.LastIndex()
	if err != nil {
		t.Fatal(err)
	}
	var w raft.Log
	if err := n1.store.GetLog(last, &w); err != nil {
		t.Fatal(err)
	}
	for len(store.stored) > 0 {
		<-store.stored
	}

	term := n1.CurrentTerm() + 1
	head := raft.RPCHeader{ProtocolVersion: 3, ID: []byte(n2.tr.id), Addr: []byte(n2.tr.LocalAddr())}
	send := func(req *raft.AppendEntriesRequest) {
		t.Helper()
		req.RPCHeader, req.Term = head, term
		var resp raft.AppendEntriesResponse
		if err := n2.tr.AppendEntries(n1.tr.id, conf.Servers[0].Address, req, &resp); err != nil {
			t.Fatal(err)
		}
	}
	send(&raft.AppendEntriesRequest{})
	x := n1.Apply([]byte("X"), 0)
	refused := make(chan error, 1)
	go func() { refused <- x.Error() }()
	select {
	case <-store.stored: // the deposed leader has stored X
	case <-refused:
	}
	send(&raft.AppendEntriesRequest{
		PrevLogEntry: last, PrevLogTerm: w.Term, LeaderCommitIndex: last + 1,
		Entries: []*raft.Log{{Index: last + 1, Term: term, Type: raft.LogCommand, Data: []byte("Y")}},
	})
	return <-n1.fsm
}

// serveAgreeingFollower simulates a follower that grants every vote and acknowledges every entry.
func serveAgreeingFollower(tr *Raft) {
	head := raft.RPCHeader{ProtocolVersion: 3}
	for {
		select {
		case rpc := <-tr.Consumer():
			switch c := rpc.Command.(type) {
			case *raft.RequestVoteRequest:
				rpc.Respond(&raft.RequestVoteResponse{RPCHeader: head, Term: c.Term, Granted: true}, nil)
			case *raft.RequestPreVoteRequest:
				rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: head, Term: c.Term, Granted: true}, nil)
			case *raft.AppendEntriesRequest:
				resp := &raft.AppendEntriesResponse{RPCHeader: head, Term: c.Term, Success: true}
				if n := len(c.Entries); n > 0 {
					resp.LastLog = c.Entries[n-1].Index
				}
				rpc.Respond(resp, nil)
			}
		case <-tr.done:
			return
		}
	}
}
