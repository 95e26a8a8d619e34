package apply

import (
	"bytes"
	"encoding/hex"
	"errors"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/store/backup"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func TestRestoreEntryFormat(t *testing.T) {
	const id = "0102" + "0000000000000000000000000000"
	for want, e := range map[string]RestoreEntry{
		"ff01" + id + "0000000000000005" + "6162":                    {ID: RestoreID{1, 2}, Offset: 5, Data: []byte("ab")},
		"ff02" + id + "0000000000000007" + "0000000000000009" + "01": {ID: RestoreID{1, 2}, Offset: 7, Commit: true, Now: 9, KeepTokens: true},
		"ff02" + id + "0000000000000007" + "0000000000000009" + "02": {ID: RestoreID{1, 2}, Offset: 7, Commit: true, Now: 9, Paused: true},
	} {
		b := e.Encode()
		got, err := decodeRestoreEntry(b)
		if hex.EncodeToString(b) != want || err != nil || !cmp.Equal(got, e, cmp.AllowUnexported(e)) {
			t.Errorf("%+v is %x, want %s; it reads as %+v, %v", e, b, want, got, err)
		}
		if _, err := fsm.DecodeEntry(b); !errors.Is(err, fsm.ErrNewer) {
			t.Errorf("a master that knows no such entry says %v", err)
		}
	}
	unknownFlag := RestoreEntry{Commit: true}.Encode()
	unknownFlag[len(unknownFlag)-1] = 4
	if _, err := decodeRestoreEntry(unknownFlag); !errors.Is(err, fsm.ErrNewer) {
		t.Errorf("an unknown flag: %v", err)
	}
	if _, err := decodeRestoreEntry(unknownFlag[:restoreHeaderBytes-1]); !errors.Is(err, fsm.ErrCorrupt) {
		t.Errorf("a short entry: %v", err)
	}
}

// A commit takes effect only if it follows all parts of its own backup, in the same term, and the
// state is unused.
func TestRestoreStage(t *testing.T) {
	file := buildBackup(t, submitCommand("a"))
	size := int64(len(file))
	head := RestoreEntry{ID: RestoreID{1}, Data: file[:20]}
	tail := RestoreEntry{ID: RestoreID{1}, Offset: 20, Data: file[20:]}
	commit := RestoreEntry{ID: RestoreID{1}, Offset: size, Commit: true}
	other := RestoreEntry{ID: RestoreID{2}, Data: file[:20]}
	for name, tt := range map[string]struct {
		entries     []RestoreEntry
		newTerm     bool // the last entry has a later term
		used, takes bool
	}{
		"whole":            {entries: []RestoreEntry{head, tail, commit}, takes: true},
		"begun again":      {entries: []RestoreEntry{other, head, head, tail, commit}, takes: true},
		"a part missing":   {entries: []RestoreEntry{head, commit}},
		"no beginning":     {entries: []RestoreEntry{tail, commit}},
		"of another":       {entries: []RestoreEntry{other, tail, commit}},
		"abandoned":        {entries: []RestoreEntry{head, tail, {ID: RestoreID{1}}, commit}},
		"in the next term": {entries: []RestoreEntry{head, tail, commit}, newTerm: true},
		"on a used table":  {entries: []RestoreEntry{head, tail, commit}, used: true},
	} {
		t.Run(name, func(t *testing.T) {
			log, table := raft.NewInmemStore(), fsm.New()
			stage := RestoreStage{GetLog: log.GetLog}
			var restored *fsm.Machine
			for i, e := range tt.entries {
				l := &raft.Log{Index: uint64(10 + i), Term: 1, Data: e.Encode()}
				if e.Commit && tt.newTerm {
					l.Term++
				}
				if e.Commit && tt.used {
					table.Apply(1, 1, &fsm.Entry{Level: 1, Term: 1, Now: 1, Commands: []*fsmpb.Command{submitCommand("b")}})
				}
				err := log.StoreLog(l)
				if err == nil {
					restored, err = stage.Apply(t.Context(), l, table, func() *fsm.Spill { return nil })
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			if (restored != nil) != tt.takes {
				t.Errorf("took effect: %v, want %v", restored != nil, tt.takes)
			}
		})
	}
}

func buildBackup(t *testing.T, cmds ...*fsmpb.Command) []byte {
	t.Helper()
	m := fsm.New()
	for i, c := range cmds {
		m.Apply(uint64(i+1), 1, &fsm.Entry{Level: 1, Term: 1, Now: 1, Commands: []*fsmpb.Command{c}})
	}
	var file bytes.Buffer
	if err := backup.Write(&file, backup.Info{}, m.Snapshot()); err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}
