package transport

import (
	"testing"

	"github.com/hashicorp/raft"
)

// An entry that only a deposed leader had must not be committed by a request of its successor that
// does not cover that entry.
func TestStaleEntryIsNotCommitted(t *testing.T) {
	members, conf := openTrio(t)
	n1, n2 := members[0], members[1]
	n1.start(t, conf, n1.store, n1.tr, nil)
	got := simulateLeaderChange(t, n1, func(req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
		return n2.tr.AppendEntries(n1.tr.id, conf.Servers[0].Address, req, resp)
	})
	if got != "Y" {
		t.Errorf("applied %q where the cluster committed Y", got)
	}
}

// TestLibraryCommitsStaleEntry shows that TestStaleEntryIsNotCommitted can detect the bug.
func TestLibraryCommitsStaleEntry(t *testing.T) {
	members, conf := openTrio(t)
	n1 := members[0]
	addr, bare := raft.NewInmemTransport(conf.Servers[0].Address)
	_, peer := raft.NewInmemTransport("")
	peer.Connect(addr, bare)
	n1.start(t, conf, n1.store, bare, nil)
	got := simulateLeaderChange(t, n1, func(req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
		return peer.AppendEntries(n1.tr.id, addr, req, resp)
	})
	if got != "X" {
		t.Errorf("applied %q, not the stale entry: the library changed, or the test does not work any more", got)
	}
}

// simulateLeaderChange sends the requests of two successive leaders to n1. The first commits W, and
// leaves X uncommitted after it. The second has Y in place of X, and commits it with n3. Its first
// request to n1 has no entries yet, but already has the new commit index. The function returns the
// entry that n1 applies after W.
func simulateLeaderChange(t *testing.T, n1 *member, send func(*raft.AppendEntriesRequest, *raft.AppendEntriesResponse) error) string {
	t.Helper()
	const first, second = 50, 51
	command := func(index, term uint64, data string) *raft.Log {
		return &raft.Log{Index: index, Term: term, Type: raft.LogCommand, Data: []byte(data)}
	}
	for _, req := range []*raft.AppendEntriesRequest{
		{Term: first, PrevLogEntry: 1, PrevLogTerm: 1, Entries: []*raft.Log{command(2, first, "W"), command(3, first, "X")}, LeaderCommitIndex: 2},
		{Term: second, PrevLogEntry: 2, PrevLogTerm: first, LeaderCommitIndex: 3},
		{Term: second, PrevLogEntry: 2, PrevLogTerm: first, Entries: []*raft.Log{command(3, second, "Y")}, LeaderCommitIndex: 3},
	} {
		req.RPCHeader = raft.RPCHeader{ProtocolVersion: 3, ID: []byte("n2/b"), Addr: []byte("n2/b@there")}
		var resp raft.AppendEntriesResponse
		if err := send(req, &resp); err != nil {
			t.Fatal(err)
		}
		if !resp.Success {
			t.Fatalf("n1 refused %+v", req)
		}
	}
	if w := <-n1.fsm; w != "W" {
		t.Fatalf("applied %q first, want W", w)
	}
	return <-n1.fsm
}
