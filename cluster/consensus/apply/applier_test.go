package apply

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"io"
	"log/slog"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/consensus/snapshots"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/events"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/notify"
	"github.com/taskraft/taskraft/internal/testing/invariant"
)

// newMemoryRing returns an in-memory event ring, which need not be closed.
func newMemoryRing() *events.Ring {
	return events.Open(events.Config{MemoryEvents: 1000, MemoryBytes: 1 << 20, Logger: discardLogger})
}

// newTestApplier returns an Applier with an empty state, and the lists to which it appends applied
// entries and faults.
func newTestApplier() (a *Applier, applied *[]*fsm.Applied, faults *[]*fault.Error) {
	applied, faults = new([]*fsm.Applied), new([]*fault.Error)
	a = New(context.Background(), Config{
		NewSpill: func() *fsm.Spill { return nil },
		Tokens:   notify.NewValue[*fsm.Tokens](nil),
		State:    leader.NewState(fsm.New()), Log: discardLogger, OnReplaced: func(*fsm.Machine) {}, OnClusterChange: func() {}, OnClusterLock: func(fsm.Lock) {},
		OnApplied: func(x *fsm.Applied) { *applied = append(*applied, x) },
		Fatal:     func(f *fault.Error) { *faults = append(*faults, f) },
	})
	a.SetHistoryStores(newMemoryRing(), nil, nil)
	return a, applied, faults
}

func entryLog(t *testing.T, index, term uint64, e fsm.Entry) *raft.Log {
	t.Helper()
	e.Level = 1
	b, err := fsm.EncodeEntry(nil, &e)
	if err != nil {
		t.Fatal(err)
	}
	return &raft.Log{Index: index, Term: term, Type: raft.LogCommand, Data: b}
}

func TestApplyBatch(t *testing.T) {
	a, applied, faults := newTestApplier()
	out := a.ApplyBatch([]*raft.Log{
		{Index: 1, Term: 1, Type: raft.LogConfiguration},
		entryLog(t, 2, 2, fsm.Entry{Term: 2, Now: 5, Commands: []*fsmpb.Command{submitCommand("a")}}),
		entryLog(t, 4, 3, fsm.Entry{Term: 2, Now: 6, Commands: []*fsmpb.Command{submitCommand("b")}}),
	})
	if len(*faults) > 0 {
		t.Fatal(*faults)
	}
	if _, ok := out[0].(notApplied); !ok {
		t.Errorf("a configuration entry was answered with %v", out[0])
	}
	if x := out[1].(*fsm.Applied); len(x.Results) != 1 || x.Results[0].Outcome != fsm.Accepted || x.NotLeader {
		t.Errorf("the first entry: %+v", x)
	}
	if x := out[2].(*fsm.Applied); !x.NotLeader {
		t.Errorf("an entry of another term took effect: %+v", x)
	}
	if x := *applied; len(x) != 3 || x[0].Index != 1 || len(x[0].Results) != 0 {
		t.Errorf("%d entries were reported, want all 3: readers wait for any index", len(x))
	}
	if a.index.Load() != 4 || a.term.Load() != 3 {
		t.Errorf("applied up to %d in term %d, want 4 and 3", a.index.Load(), a.term.Load())
	}
}

// Once a client has been told that a token was created or removed, the master's published tokens
// must already reflect the change.
func TestTokensArePublishedBeforeResponse(t *testing.T) {
	a, _, faults := newTestApplier()
	var known []int
	a.Tokens = notify.NewValue(new(fsm.Tokens))
	a.OnApplied = func(*fsm.Applied) {
		tokens, _ := a.Tokens.Get()
		known = append(known, tokens.Len())
	}
	var logs []*raft.Log
	for i, cmd := range []*fsmpb.Command{
		{Kind: &fsmpb.Command_SetToken{SetToken: &fsmpb.SetToken{
			Name: "ci", Rights: []string{"watch"}, Secrets: []*fsmpb.TokenSecret{{Id: make([]byte, 16), Sum: make([]byte, 32), ClusterKey: make([]byte, 16)}},
		}}},
		{Kind: &fsmpb.Command_RemoveToken{RemoveToken: &fsmpb.RemoveToken{Name: "ci"}}},
	} {
		b, err := fsm.EncodeEntry(nil, &fsm.Entry{Level: 2, Term: 1, Now: 5, Commands: []*fsmpb.Command{cmd}})
		if err != nil {
			t.Fatal(err)
		}
		logs = append(logs, &raft.Log{Index: uint64(i + 1), Term: 1, Type: raft.LogCommand, Data: b})
	}
	a.ApplyBatch(logs)
	if len(*faults) > 0 {
		t.Fatal(*faults)
	}
	if !slices.Equal(known, []int{1, 0}) {
		t.Errorf("there were %v tokens at the answers, want 1 and 0", known)
	}
}

func TestApplyStopsAtUndecodableEntry(t *testing.T) {
	newer := func(t *testing.T) []byte {
		b := entryLog(t, 3, 2, fsm.Entry{Term: 2, Now: 6}).Data
		binary.BigEndian.PutUint16(b[1:], fsm.Level+1)
		return b
	}
	tests := []struct {
		name string
		data func(t *testing.T) []byte
		kind fault.Kind
	}{
		{"newer", newer, fault.Identity},
		{"corrupt", func(*testing.T) []byte { return []byte{1} }, fault.Disk},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			a, applied, faults := newTestApplier()
			good := entryLog(t, 2, 2, fsm.Entry{Term: 2, Now: 5})
			later := entryLog(t, 4, 2, fsm.Entry{Term: 2, Now: 7})
			bad := &raft.Log{Index: 3, Term: 2, Type: raft.LogCommand, Data: tt.data(t)}
			out := a.ApplyBatch([]*raft.Log{good, bad, later})
			out = append(out, a.ApplyBatch([]*raft.Log{later})...)
			if len(*applied) != 1 || a.index.Load() != 2 {
				t.Errorf("%d entries applied up to %d, want 1 up to 2", len(*applied), a.index.Load())
			}
			for _, o := range out[1:] {
				if _, ok := o.(notApplied); !ok {
					t.Errorf("an entry after the stop was answered with %v", o)
				}
			}
			if len(*faults) != 1 || (*faults)[0].Kind != tt.kind {
				t.Errorf("faults %v, want one of kind %d", *faults, tt.kind)
			}
			if _, err := a.Snapshot(); err == nil {
				t.Error("a stopped table gave a snapshot")
			}
		})
	}
}

func TestFailedRestoreKeepsOldState(t *testing.T) {
	a, _, faults := newTestApplier()
	a.ApplyBatch([]*raft.Log{entryLog(t, 2, 2, fsm.Entry{Term: 2, Now: 5, Commands: []*fsmpb.Command{submitCommand("a")}})})
	before := a.State.Unguarded()
	var good bytes.Buffer
	if err := (snapshots.StateWriter{Frozen: before.Snapshot()}).WriteFull(&good); err != nil {
		t.Fatal(err)
	}
	cut := good.Bytes()[:good.Len()-5]
	flipped := bytes.Clone(good.Bytes())
	flipped[len(flipped)/2] ^= 1
	for name, b := range map[string][]byte{"empty": nil, "cut": cut, "flipped": flipped, "text": []byte("hello")} {
		if err := a.Restore(io.NopCloser(bytes.NewReader(b))); err == nil {
			t.Errorf("%s: restored", name)
		}
	}
	if a.State.Unguarded() != before || len(*faults) > 0 {
		t.Errorf("a refused snapshot changed the table, or ended the node: %v", *faults)
	}
	if err := a.Restore(io.NopCloser(bytes.NewReader(good.Bytes()))); err != nil {
		t.Fatal(err)
	}
	if computeDigest(t, a.State.Unguarded()) != computeDigest(t, before) {
		t.Error(invariant.Violation("C3", "the restored table differs"))
	}
	a.minSnapshotIndex = 3
	if err := a.Restore(io.NopCloser(bytes.NewReader(good.Bytes()))); err == nil {
		t.Error("a snapshot before the log was taken")
	}
}

var discardLogger = slog.New(slog.DiscardHandler)

func computeDigest(t *testing.T, m *fsm.Machine) [32]byte {
	t.Helper()
	h := sha256.New()
	if _, err := m.Snapshot().WriteTo(h); err != nil {
		t.Fatal(err)
	}
	return [32]byte(h.Sum(nil))
}

func submitCommand(requestID string) *fsmpb.Command {
	return &fsmpb.Command{
		Principal: "client:test",
		Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{
			{Queue: "default", Kind: "test", Payload: []byte(requestID), RequestId: requestID},
		}}},
	}
}
