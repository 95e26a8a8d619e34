package transport

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// textFSM is a state machine whose state is the concatenation of the applied entries.
type textFSM struct {
	mu   sync.Mutex
	text string
}

func (t *textFSM) Apply(l *raft.Log) any {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.text += string(l.Data)
	return nil
}

func (*textFSM) Snapshot() (raft.FSMSnapshot, error) { return nil, errors.New("none is taken") }

func (t *textFSM) Restore(r io.ReadCloser) error {
	b, err := io.ReadAll(r)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.text = string(b)
	return err
}

func (t *textFSM) read() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.text
}

// monotonicStore is a log store that allows no gaps, like the product's store.
type monotonicStore struct{ *raft.InmemStore }

func (monotonicStore) IsMonotonic() bool { return true }

// testReplica is a Replica that records the transport's calls.
type testReplica struct {
	*raft.Raft
	logs         raft.LogStore
	installed    []uint64 // safe to read once the RPCs have returned
	skipped      []uint64
	appliedAhead atomic.Uint64 // pretends that a snapshot of term 2 up to this index has been applied
}

func (r *testReplica) Has(index uint64) bool { return index <= r.AppliedIndex() }

func (r *testReplica) Compacted(index uint64) (end, term uint64) {
	if r.Raft == nil { // the test simulates this node's Raft
		return 0, 0
	}
	if first, _ := r.logs.FirstIndex(); first != 0 && first <= index {
		return 0, 0
	}
	end, _ = strconv.ParseUint(r.Stats()["last_snapshot_index"], 10, 64)
	term, _ = strconv.ParseUint(r.Stats()["last_snapshot_term"], 10, 64)
	return end, term
}

func (r *testReplica) Keeps(uint64) bool { return false }

func (r *testReplica) Contradicts(index, term uint64) bool {
	return index > 0 && index <= r.appliedAhead.Load() && term > 2
}

func (r *testReplica) Installed(index uint64) { r.installed = append(r.installed, index) }

func (r *testReplica) Skipped(index uint64, _ bool) { r.skipped = append(r.skipped, index) }

func (r *testReplica) Spool() (Spool, error) {
	f, err := os.CreateTemp("", "snapshot")
	if err != nil {
		return nil, err
	}
	return f, os.Remove(f.Name())
}

// testFollower is a real Raft follower, whose leaders the test simulates.
type testFollower struct {
	testReplica
	t               *testing.T
	fsm             *textFSM
	addr            raft.ServerAddress
	leaderTransport raft.Transport // the transport from which the simulated leaders send
	transport       *Raft          // the follower's transport, or nil if it uses the library's
}

// startFollower starts a testFollower. If useLibrary is set, it uses the library's transport
// instead of this package's.
func startFollower(t *testing.T, useLibrary bool) *testFollower {
	t.Helper()
	members, conf := openTrio(t)
	n1 := members[0]
	a := &testFollower{t: t, fsm: new(textFSM), addr: conf.Servers[0].Address, leaderTransport: members[1].tr}
	var tr raft.Transport = n1.tr
	if useLibrary {
		addr, own := raft.NewInmemTransport(a.addr)
		_, peer := raft.NewInmemTransport("")
		peer.Connect(addr, own)
		tr, a.leaderTransport = own, peer
	}
	c := raft.DefaultConfig()
	c.LocalID, c.LogOutput = n1.tr.id, io.Discard
	c.HeartbeatTimeout = time.Hour
	c.ElectionTimeout = time.Hour
	c.LeaderLeaseTimeout = time.Hour
	logs, snaps := monotonicStore{n1.store}, raft.NewInmemSnapshotStore()
	if err := raft.BootstrapCluster(c, logs, n1.store, snaps, tr, conf); err != nil {
		t.Fatal(err)
	}
	r, err := raft.NewRaft(c, a.fsm, logs, n1.store, snaps, tr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.Shutdown().Error() })
	a.Raft, a.logs = r, logs
	if !useLibrary {
		a.transport = n1.tr
		n1.tr.Serve(&a.testReplica)
	}
	return a
}

func leaderHeader() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: 3, ID: []byte("n2/b"), Addr: []byte("n2/b@there")}
}

// sendEntry sends one entry with a letter after prev, with the given commit index. It reports
// whether the follower accepts the entry.
func (a *testFollower) sendEntry(term, prev, prevTerm uint64, letter string, commit uint64) bool {
	a.t.Helper()
	ok, err := a.trySendEntry(term, prev, prevTerm, letter, commit)
	if err != nil {
		a.t.Fatal(err)
	}
	return ok
}

func (a *testFollower) trySendEntry(term, prev, prevTerm uint64, letter string, commit uint64) (bool, error) {
	req := &raft.AppendEntriesRequest{
		RPCHeader: leaderHeader(), Term: term, PrevLogEntry: prev, PrevLogTerm: prevTerm, LeaderCommitIndex: commit,
		Entries: []*raft.Log{{Index: prev + 1, Term: term, Type: raft.LogCommand, Data: []byte(letter)}},
	}
	var resp raft.AppendEntriesResponse
	err := a.leaderTransport.AppendEntries("n1/a", a.addr, req, &resp)
	return resp.Success, err
}

// sendEntries sends one entry for each letter, after the initial configuration entry, and commits
// up to commit.
func (a *testFollower) sendEntries(term uint64, letters string, commit uint64) {
	a.t.Helper()
	prev, prevTerm := uint64(1), uint64(1)
	for _, letter := range letters {
		if !a.sendEntry(term, prev, prevTerm, string(letter), min(commit, prev+1)) {
			a.t.Fatalf("entry %d is refused", prev+1)
		}
		prev, prevTerm = prev+1, term
	}
}

// sendSnapshot sends a snapshot from the leader of term, whose last entry has the index last and
// the term lastTerm.
func (a *testFollower) sendSnapshot(term, last, lastTerm uint64, text string) bool {
	a.t.Helper()
	ok, err := a.trySendSnapshot(term, last, lastTerm, strings.NewReader(text), len(text))
	if err != nil {
		a.t.Fatal(err)
	}
	return ok
}

func (a *testFollower) trySendSnapshot(term, last, lastTerm uint64, from io.Reader, size int) (bool, error) {
	conf := raft.Configuration{Servers: []raft.Server{{ID: "n1/a", Address: a.addr}, {ID: "n2/b", Address: "there"}}}
	req := &raft.InstallSnapshotRequest{
		RPCHeader: leaderHeader(), SnapshotVersion: 1, Term: term, LastLogIndex: last, LastLogTerm: lastTerm,
		Configuration: raft.EncodeConfiguration(conf), ConfigurationIndex: 1, Size: int64(size),
	}
	var resp raft.InstallSnapshotResponse
	err := a.leaderTransport.InstallSnapshot("n1/a", a.addr, req, &resp, from)
	return resp.Success, err
}

// checkState waits until the state machine holds text, and checks the first and the last index of
// the log.
func (a *testFollower) checkState(text string, first, last uint64) {
	a.t.Helper()
	eventually(a.t, "the state machine is at "+text+", it is at "+a.fsm.read(), func() bool { return a.fsm.read() == text })
	lo, _ := a.logs.FirstIndex()
	hi, _ := a.logs.LastIndex()
	if lo != first || hi != last {
		a.t.Errorf("the log goes from %d to %d, want %d to %d", lo, hi, first, last)
	}
}

const largeSnapshotBytes = 4 << 20 // larger than any buffer along the connection

func TestNeededSnapshotIsInstalled(t *testing.T) {
	a := startFollower(t, false)
	a.sendEntries(50, "a", 2)
	text := "abcd" + strings.Repeat(".", largeSnapshotBytes)
	if !a.sendSnapshot(50, 5, 50, text) || !slices.Equal(a.installed, []uint64{5}) {
		t.Fatalf("not installed: %v", a.installed)
	}
	a.checkState(text, 0, 0)
	if !a.sendEntry(50, 5, 50, "e", 6) {
		t.Fatal("the entry behind the snapshot is refused")
	}
	a.checkState(text+"e", 6, 6)
}

// An older snapshot arrives after a newer snapshot, and after entries that follow the newer one.
func TestLateSnapshot(t *testing.T) {
	late := func(bare bool) *testFollower {
		a := startFollower(t, bare)
		if !a.sendSnapshot(50, 5, 50, "abcd") || !a.sendEntry(50, 5, 50, "e", 6) || !a.sendEntry(50, 6, 50, "f", 6) {
			t.Fatal("what was needed is refused")
		}
		if !a.sendSnapshot(50, 3, 50, "ab"+strings.Repeat(".", largeSnapshotBytes)) {
			t.Error("the leader is told that a snapshot it need not send again was not taken")
		}
		return a
	}
	a := late(false)
	a.checkState("abcde", 6, 7)
	if !a.sendEntry(50, 7, 50, "g", 8) { // uses the connection on which the snapshot arrived
		t.Error("the next entry is refused")
	}
	a.checkState("abcdefg", 6, 8)
	if !slices.Equal(a.installed, []uint64{5}) || !slices.Equal(a.skipped, []uint64{3}) {
		t.Errorf("installed %v, spared %v, want 5 and 3", a.installed, a.skipped)
	}
	a = late(true)
	if hi, _ := a.logs.LastIndex(); hi != 0 || !strings.HasPrefix(a.fsm.read(), "ab.") {
		t.Errorf("the library keeps its log up to %d: it changed, or the test does not work any more", hi)
	}
}

// The log already holds the snapshot's last entry, and later entries that are acknowledged but not
// committed yet.
func TestSnapshotInsideTheLog(t *testing.T) {
	inside := func(bare bool) *testFollower {
		a := startFollower(t, bare)
		a.sendEntries(50, "abcdef", 2)
		if !a.sendSnapshot(51, 5, 50, "abcd") {
			t.Error("refused")
		}
		return a
	}
	a := inside(false)
	a.checkState("a", 1, 7)
	if !a.sendEntry(51, 7, 50, "g", 8) {
		t.Error("the next entry is refused")
	}
	a.checkState("abcdefg", 1, 8)
	if hi, _ := inside(true).logs.LastIndex(); hi != 0 {
		t.Errorf("the library keeps its log up to %d: it changed, or the test does not work any more", hi)
	}
}

// A deposed leader's snapshot is rejected, regardless of its index.
func TestSnapshotOfADeposedLeader(t *testing.T) {
	a := startFollower(t, false)
	a.sendEntries(51, "ab", 3)
	for _, last := range []uint64{2, 9} {
		if a.sendSnapshot(50, last, 50, "other") {
			t.Errorf("the one up to %d is taken", last)
		}
	}
	a.checkState("ab", 1, 3)
}

// All entries after the follower's snapshot are from a deposed leader, and its successor replaces
// them.
func TestEntriesAfterSnapshotAreReplaced(t *testing.T) {
	replace := func(bare bool) (*testFollower, bool) {
		a := startFollower(t, bare)
		if !a.sendSnapshot(50, 5, 50, "abcd") || !a.sendEntry(50, 5, 50, "x", 5) || !a.sendEntry(50, 6, 50, "y", 5) {
			t.Fatal("what was needed is refused")
		}
		return a, a.sendEntry(51, 5, 50, "e", 6)
	}
	a, done := replace(false)
	if !done {
		t.Error("the successor's entry is refused")
	}
	a.checkState("abcde", 6, 6)
	if a.sendEntry(51, 5, 49, "z", 6) {
		t.Error("an entry behind another term's is taken")
	}
	if _, done := replace(true); done {
		t.Error("the library takes it: it changed, or the test does not work any more")
	}
}

// The leader sends entries that the snapshot covers and the log does not have.
func TestEntriesInsideASnapshot(t *testing.T) {
	// send sends the entries after prev, whose terms are listed, for a leader of term 51.
	send := func(a *testFollower, prev, prevTerm uint64, terms ...uint64) bool {
		req := &raft.AppendEntriesRequest{RPCHeader: leaderHeader(), Term: 51, PrevLogEntry: prev, PrevLogTerm: prevTerm, LeaderCommitIndex: 9}
		for i, term := range terms {
			index := prev + 1 + uint64(i)
			req.Entries = append(req.Entries, &raft.Log{Index: index, Term: term, Type: raft.LogCommand, Data: fmt.Append(nil, index)})
		}
		var resp raft.AppendEntriesResponse
		if err := a.leaderTransport.AppendEntries("n1/a", a.addr, req, &resp); err != nil {
			t.Fatal(err)
		}
		return resp.Success
	}
	start := func(bare bool) *testFollower {
		a := startFollower(t, bare)
		if !a.sendSnapshot(50, 5, 50, "abcd") {
			t.Fatal("the snapshot is rejected")
		}
		return a
	}

	a := start(false)
	if !send(a, 0, 0, 1, 49) || !send(a, 2, 49) || !send(a, 2, 49, 50, 50) {
		t.Error("entries that the snapshot covers are rejected")
	}
	if send(a, 2, 49, 51) || send(a, 3, 49, 49, 49, 51) {
		t.Error("entries whose terms do not fit the snapshot are acknowledged")
	}
	if a.sendEntry(50, 2, 49, "x", 3) {
		t.Error("a deposed leader's entry is acknowledged")
	}
	a.checkState("abcd", 0, 0)
	if !send(a, 3, 50, 50, 50, 50, 51) {
		t.Error("entries on both sides of the snapshot's end are rejected")
	}
	a.checkState("abcd67", 6, 7)
	if !send(a, 4, 50, 50, 50, 51, 51) {
		t.Error("entries of the snapshot, entries of the log and a new one are rejected")
	}
	a.checkState("abcd678", 6, 8)

	if send(start(true), 2, 49, 50, 50) {
		t.Error("the library accepts them: it changed, or the test does not work any more")
	}
}

// This is the case that Replica.Installed exists for: the library keeps the last index of the log
// that it has deleted.
func TestSnapshotOverAnotherLog(t *testing.T) {
	for _, letters := range []string{"auvw", "auvwxyz"} { // the log ends at the snapshot's last index, or after it
		a := startFollower(t, false)
		a.sendEntries(50, letters, 2)
		if !a.sendSnapshot(51, 5, 51, "abcd") || !slices.Equal(a.installed, []uint64{5}) {
			t.Fatalf("not installed: %v", a.installed)
		}
		a.checkState("abcd", 0, 0)
		if last := a.Stats()["last_log_index"]; last != fmt.Sprint(1+len(letters)) {
			t.Errorf("Raft's last entry is %s, not that of the deleted log: the library changed", last)
		}
		a = startFollower(t, true)
		a.sendEntries(50, letters, 2)
		if !a.sendSnapshot(51, 5, 51, "abcd") || a.sendEntry(51, 5, 51, "e", 6) {
			t.Error("the library goes on from the snapshot: it changed")
		}
	}
}

// stallSnapshot sends the first half of a snapshot up to last. The returned function sends the
// rest, and waits for the response.
func (a *testFollower) stallSnapshot(last uint64) (resume func() (bool, error)) {
	a.t.Helper()
	half := strings.Repeat(".", largeSnapshotBytes/2)
	from, to := io.Pipe()
	type answer struct {
		ok  bool
		err error
	}
	answered := make(chan answer, 1)
	go func() {
		ok, err := a.trySendSnapshot(50, last, 50, from, largeSnapshotBytes)
		from.Close()
		answered <- answer{ok, err}
	}()
	if _, err := io.WriteString(to, half); err != nil {
		a.t.Fatal(err)
	}
	if a.transport != nil { // the connection's buffers may have absorbed the whole first half
		eventually(a.t, "the snapshot comes in", func() bool { return a.transport.newestIncoming.Load() != nil })
	}
	return func() (bool, error) {
		_, _ = io.WriteString(to, half)
		to.Close()
		got := <-answered
		return got.ok, got.err
	}
}

// A snapshot that stalls in transit does not keep Raft from handling other RPCs.
func TestStalledSnapshotDoesNotBlockRaft(t *testing.T) {
	a := startFollower(t, false)
	a.sendEntries(50, "a", 2)
	resume := a.stallSnapshot(9)
	if !a.sendEntry(50, 2, 50, "b", 3) {
		t.Error("an entry is refused")
	}
	a.checkState("ab", 1, 3)
	if ok, err := resume(); !ok || err != nil {
		t.Errorf("the whole snapshot is not taken: %v", err)
	}
	a.checkState(strings.Repeat(".", largeSnapshotBytes), 0, 0)

	a = startFollower(t, true)
	a.sendEntries(50, "a", 2)
	resume = a.stallSnapshot(9)
	if _, err := a.trySendEntry(50, 2, 50, "b", 3); err == nil {
		t.Error("the library answers meanwhile: it changed, or the test does not work any more")
	}
	_, _ = resume()
}

// A snapshot that arrives while another is in transit replaces that one.
func TestNewerSnapshotSupersedes(t *testing.T) {
	a := startFollower(t, false)
	resume := a.stallSnapshot(9)
	if !a.sendSnapshot(50, 5, 50, "abcd") {
		t.Error("the newer one is not taken")
	}
	if ok, err := resume(); ok || err == nil || !strings.Contains(err.Error(), errSuperseded.Error()) {
		t.Errorf("the older one: %v, %v", ok, err)
	}
	a.checkState("abcd", 0, 0)
}

// A snapshot of an older term is rejected immediately, and does not abort the snapshot in transit.
func TestOlderLeadersSnapshotSupersedesNothing(t *testing.T) {
	a := startFollower(t, false)
	resume := a.stallSnapshot(9) // sent in term 50
	if ok, err := a.trySendSnapshot(49, 5, 49, strings.NewReader("abcd"), 4); ok || err == nil {
		t.Errorf("the one of term 49: %v, %v", ok, err)
	}
	if ok, err := resume(); !ok || err != nil {
		t.Errorf("the one of term 50: %v, %v", ok, err)
	}
}

// A truncated snapshot never reaches Raft.
func TestTruncatedSnapshotIsRejected(t *testing.T) {
	file, err := new(testReplica).Spool()
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	tr, own := new(Raft), new(incomingSnapshot)
	tr.newestIncoming.Store(own)
	if err := tr.copyToSpool(file, strings.NewReader("abc"), 4, own); err == nil || !strings.Contains(err.Error(), "3 of 4") {
		t.Errorf("error %v", err)
	}
}

// No RPC reaches a Raft that is still being constructed.
func TestSnapshotsWaitForServe(t *testing.T) {
	members, conf := openTrio(t)
	asked := make(chan error, 1)
	go func() {
		var resp raft.AppendEntriesResponse
		asked <- members[1].tr.AppendEntries("n1/a", conf.Servers[0].Address, &raft.AppendEntriesRequest{RPCHeader: leaderHeader(), Term: 1}, &resp)
	}()
	select {
	case rpc := <-members[0].tr.Consumer():
		t.Fatalf("%v came before Serve", rpc.Command)
	case <-time.After(50 * time.Millisecond):
	}
	members[0].tr.Serve(&testReplica{})
	rpc := <-members[0].tr.Consumer()
	rpc.Respond(&raft.AppendEntriesResponse{Term: 1}, nil)
	if err := <-asked; err != nil {
		t.Error(err)
	}
}

// fakeLocalSnapshot is a LocalSnapshot that counts its expansions.
type fakeLocalSnapshot struct {
	io.Reader
	expansions int
}

func (l *fakeLocalSnapshot) Whole() (io.ReadCloser, int64, error) {
	l.expansions++
	return io.NopCloser(strings.NewReader("abcd")), 4, nil
}

// A local snapshot is not expanded for a master that is unreachable, or that follows a later
// leader.
func TestLocalSnapshotIsExpandedOnlyForReachableFollower(t *testing.T) {
	a := startFollower(t, false)
	a.sendEntries(50, "a", 2)
	s := new(fakeLocalSnapshot)
	if ok, err := a.trySendSnapshot(50, 9, 50, s, 1); !ok || err != nil || s.expansions != 1 {
		t.Errorf("made whole %d times, taken: %v, %v", s.expansions, ok, err)
	}
	a.checkState("abcd", 0, 0)
	if ok, err := a.trySendSnapshot(49, 9, 49, s, 1); ok || err != nil || s.expansions != 1 {
		t.Errorf("a deposed leader's was made whole %d times, taken: %v, %v", s.expansions-1, ok, err)
	}
	gone := listen(t, "n1/a", testConfig())
	a.addr = raft.ServerAddress(gone.Addr())
	if err := gone.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := a.trySendSnapshot(50, 19, 50, s, 1); err == nil || s.expansions != 1 {
		t.Errorf("it was made whole %d times for a master that is away, %v", s.expansions-1, err)
	}
}

// A replica that has applied entries that a later leader lacks acknowledges neither entries nor a
// snapshot.
func TestReplicaAheadAcknowledgesNothing(t *testing.T) {
	a := startFollower(t, false)
	a.appliedAhead.Store(1 << 20)
	if ok, err := a.trySendEntry(3, 1, 1, "a", 1); ok || err == nil {
		t.Errorf("an entry: %v, %v", ok, err)
	}
	if ok, err := a.trySendSnapshot(3, 9, 3, strings.NewReader("abc"), 3); ok || err == nil {
		t.Errorf("a snapshot: %v, %v", ok, err)
	}
	if last := a.LastIndex(); last != 1 {
		t.Errorf("its log ends at %d", last)
	}
}
