package fsm

import (
	"bytes"
	"encoding/binary"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

var freeze = flag.Bool("freeze", false, "write the logs of all stories into testdata/vN, N being Level, for later versions to read")

// frozenStory is the log of a story as some version has written it: the bytes of each entry, the
// state hash after each entry, and the final snapshot.
type frozenStory struct {
	entries  [][]byte
	hashes   []uint64
	snapshot []byte
}

// TestFrozenLogs replays the logs that the stories of each version have written, and restores their
// snapshots. This version must reach the same state as the old one after every entry (C5). The
// files of a released version never change. make freeze writes them once.
func TestFrozenLogs(t *testing.T) {
	if *freeze {
		freezeStories(t)
	}
	files, err := filepath.Glob("testdata/v*/*.log")
	if err != nil || len(files) == 0 {
		t.Fatalf("no frozen logs: %v", err)
	}
	for _, file := range files {
		t.Run(strings.TrimPrefix(file, "testdata/"), func(t *testing.T) {
			b, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			decodeFrozenStory(t, b).replay(t)
		})
	}
}

// checkEveryCommand checks that the stories use every kind of command, so that the frozen logs of
// the next release are complete.
func checkEveryCommand(t *testing.T, stories []*story) {
	kinds := (&fsmpb.Command{}).ProtoReflect().Descriptor().Oneofs().ByName("kind")
	seen := map[string]bool{}
	for _, s := range stories {
		for _, b := range s.log {
			e, err := DecodeEntry(b)
			if err != nil {
				t.Fatal(err)
			}
			for _, c := range e.Commands {
				seen[string(c.ProtoReflect().WhichOneof(kinds).Name())] = true
			}
		}
	}
	for i := range kinds.Fields().Len() {
		if name := string(kinds.Fields().Get(i).Name()); !seen[name] {
			t.Errorf("no story has a %s", name)
		}
	}
}

// replay applies the log to a new state machine, and compares the state hashes.
func (f frozenStory) replay(t *testing.T) {
	t.Helper()
	m := New()
	for i, b := range f.entries {
		e, err := DecodeEntry(b)
		if err != nil {
			t.Fatalf("entry %d: %v", i+1, err)
		}
		m.Apply(uint64(i+1), 1, e)
		if m.Hash() != f.hashes[i] {
			t.Fatalf("entry %d: state hash %016x, it was %016x: this version decides something else", i+1, m.Hash(), f.hashes[i])
		}
	}
	old, err := Restore(bytes.NewReader(f.snapshot))
	if err != nil {
		t.Fatal(err)
	}
	if old.Hash() != m.Hash() {
		t.Errorf("the restored snapshot has state hash %016x, the log %016x", old.Hash(), m.Hash())
	}
}

// freezeStories runs every story and writes its log, replacing all frozen files of the current
// level.
func freezeStories(t *testing.T) {
	t.Helper()
	dir := fmt.Sprintf("testdata/v%d", Level)
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	stories, _ := filepath.Glob("testdata/*.txt")
	for _, file := range stories {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		s := runStory(t, string(text))
		f := frozenStory{entries: s.log, snapshot: snapshotBytes(t, s.m)}
		m := New()
		for i, b := range s.log {
			applyBytes(t, m, uint64(i+1), b)
			f.hashes = append(f.hashes, m.Hash())
		}
		name := strings.TrimSuffix(filepath.Base(file), ".txt") + ".log"
		if err := os.WriteFile(filepath.Join(dir, name), f.encode(), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	freezeLocalSnapshot(t, dir)
}

func (f frozenStory) encode() []byte {
	b := binary.AppendUvarint(nil, uint64(len(f.entries)))
	for i, e := range f.entries {
		b = binary.AppendUvarint(b, uint64(len(e)))
		b = binary.BigEndian.AppendUint64(append(b, e...), f.hashes[i])
	}
	return append(b, f.snapshot...)
}

// decodeFrozenStory is the inverse of frozenStory.encode.
func decodeFrozenStory(t *testing.T, b []byte) (f frozenStory) {
	t.Helper()
	number := func() int {
		n, size := binary.Uvarint(b)
		if size <= 0 || n > uint64(len(b)) {
			t.Fatal("the file is cut")
		}
		b = b[size:]
		return int(n)
	}
	for range number() {
		n := number()
		if len(b) < n+8 {
			t.Fatal("the file is cut")
		}
		f.entries = append(f.entries, b[:n])
		f.hashes = append(f.hashes, binary.BigEndian.Uint64(b[n:]))
		b = b[n+8:]
	}
	f.snapshot = b
	return f
}
