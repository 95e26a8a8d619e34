package spill

import (
	"bytes"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/taskraft/taskraft/cluster/store/datadir"
)

// linkSpoolIn returns the equivalent of datadir.Dir.LinkSpool for a plain directory.
func linkSpoolIn(dir string) func(string) (*datadir.Spool, error) {
	return func(path string) (*datadir.Spool, error) {
		name := filepath.Join(dir, datadir.SpoolPrefix+filepath.Base(path)+".tmp")
		if err := os.Link(path, name); err != nil {
			return nil, err
		}
		f, err := os.Open(name)
		return &datadir.Spool{File: f}, err
	}
}

func wantPiece(t *testing.T, r io.ReaderAt, want []byte) {
	t.Helper()
	b := make([]byte, len(want))
	if _, err := r.ReadAt(b, 0); err != nil || !bytes.Equal(b, want) {
		t.Errorf("a piece begins with %x, %v, want %x", b[:8], err, want[:8])
	}
}

// The pieces that a snapshot names can be opened after the writing process has exited, can be named
// by the next snapshot, and outlive both the process and the snapshot.
func TestLinkedPiecesOutliveProcessAndSnapshot(t *testing.T) {
	old := t.TempDir()
	snapshot := t.TempDir()
	next := t.TempDir()
	s := newStore(old)
	first := bytes.Repeat([]byte("a"), 100)
	second := bytes.Repeat([]byte("b"), 200)
	pieces := []io.ReaderAt{s.Keep(first), s.Keep(second)}
	links := &Links{Dir: snapshot, Store: s}
	var names [][]byte
	for _, p := range pieces {
		name, err := links.Name(p)
		if err != nil {
			t.Fatal(err)
		}
		names = append(names, name)
	}
	if err := links.Sync(); err != nil || countFiles(t, snapshot) != 1 {
		t.Fatalf("%d files in the snapshot, %v, want one for both pieces", countFiles(t, snapshot), err)
	}
	links.Close()
	if err := os.RemoveAll(old); err != nil { // as a restart does
		t.Fatal(err)
	}

	spools := t.TempDir()
	f := &Files{Share: linkSpoolIn(spools), Log: slog.New(slog.DiscardHandler)}
	if err := f.OpenDir(snapshot); err != nil {
		t.Fatal(err)
	}
	found, err := f.Open(names[1])
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range [][]byte{nil, {9, 0, 1}, {1, 200, 2, 200, 2}, names[0][:1]} {
		if _, err := f.Open(name); err == nil {
			t.Errorf("the name %x has a piece", name)
		}
	}
	f.Close()
	links = &Links{Dir: next, Store: newStore(spools)}
	name, err := links.Name(found)
	if err != nil || links.Sync() != nil {
		t.Fatalf("the next snapshot cannot name it: %v", err)
	}
	links.Close()
	if err := os.RemoveAll(snapshot); err != nil {
		t.Fatal(err)
	}
	wantPiece(t, found, second)
	f = &Files{Log: slog.New(slog.DiscardHandler)}
	if err := f.OpenDir(next); err != nil {
		t.Fatal(err)
	}
	again, err := f.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	f.Close()
	wantPiece(t, again, second)
	runtime.KeepAlive(found)
}

// The only live piece of a large segment is relocated when a snapshot names it, and the segment is
// then deleted.
func TestSnapshotRelocatesPiecesOfSparseSegment(t *testing.T) {
	dir := t.TempDir()
	s := newStore(dir)
	alone := bytes.Repeat([]byte("alone"), 100)
	left := s.Keep(alone)
	for range 5 { // the last piece starts a second segment
		s.Keep(make([]byte, maxSegmentBytes/4-1000))
	}
	if n := countFiles(t, dir); n != 2 {
		t.Fatalf("there are %d files, want 2", n)
	}
	old := left.(*piece).extents[0].segment
	for deadline := time.Now().Add(time.Minute); !old.isSparse(); runtime.Gosched() {
		if time.Now().After(deadline) {
			t.Fatal("the unreachable pieces still hold their file")
		}
		runtime.GC()
	}
	to := t.TempDir()
	links := &Links{Dir: to, Store: s}
	if _, err := links.Name(left); err != nil {
		t.Fatal(err)
	}
	links.Close()
	awaitFileCount(t, dir, 1)
	wantPiece(t, left, alone)
	runtime.KeepAlive(left)
}
