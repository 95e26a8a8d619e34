package spill

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/taskraft/taskraft/cluster/store/datadir"
)

func newStore(dir string) *Store {
	return &Store{
		Spool: func() (*datadir.Spool, error) {
			f, err := os.CreateTemp(dir, datadir.SpoolPrefix+"*.tmp")
			return &datadir.Spool{File: f}, err
		},
		Log: slog.New(slog.DiscardHandler),
	}
}

func countFiles(t *testing.T, dir string) int {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, "*"))
	if err != nil {
		t.Fatal(err)
	}
	return len(names)
}

// Pieces read back as they were written, and a segment is deleted with its last piece.
func TestSegmentIsDeletedWithLastPiece(t *testing.T) {
	dir := t.TempDir()
	s := newStore(dir)
	const size = 16 << 20
	var kept []io.ReaderAt
	for i := range 9 { // four pieces per segment
		kept = append(kept, s.Keep(bytes.Repeat([]byte{byte(i)}, size)))
	}
	if n := countFiles(t, dir); n != 3 {
		t.Fatalf("there are %d files, want 3", n)
	}
	for i, r := range kept {
		b := make([]byte, 10)
		if _, err := r.ReadAt(b, size-10); err != nil || !bytes.Equal(b, bytes.Repeat([]byte{byte(i)}, 10)) {
			t.Errorf("the end of piece %d is %x, %v", i, b, err)
		}
		if n, err := r.ReadAt(b, size-5); n != 5 || !errors.Is(err, io.EOF) {
			t.Errorf("past the end of piece %d: %d bytes, %v", i, n, err)
		}
	}
	clear(kept[:3]) // the first segment still has one piece
	runtime.GC()
	if n := countFiles(t, dir); n != 3 {
		t.Errorf("there are %d files, want 3", n)
	}
	clear(kept[:4])
	awaitFileCount(t, dir, 2)
	runtime.KeepAlive(kept)
}

// awaitFileCount runs the garbage collector until dir has the wanted number of files.
func awaitFileCount(t *testing.T, dir string, want int) {
	t.Helper()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for range 1000 {
		runtime.GC()
		if countFiles(t, dir) == want {
			return
		}
		<-tick.C
	}
	t.Fatalf("there are %d files, want %d", countFiles(t, dir), want)
}

// Data that cannot be written stays in memory, and the store backs off after a failure.
func TestKeepBacksOffAfterFailure(t *testing.T) {
	dir := t.TempDir()
	s, space := newStore(dir), datadir.Space{Free: datadir.Reserve}
	s.Space = func() datadir.Space { return space }
	if s.Keep([]byte("a")) != nil {
		t.Error("a piece was written to a full disk")
	}
	space.Free++ // low, but above the reserve
	spool := s.Spool
	s.Spool = func() (*datadir.Spool, error) { return nil, errors.New("no file") }
	if s.Keep([]byte("a")) != nil {
		t.Error("a piece was kept without a file")
	}
	s.Spool = spool
	if s.Keep([]byte("a")) != nil {
		t.Error("the disk was asked again at once")
	}
	s.lastFailure = time.Time{}
	if s.Keep([]byte("a")) == nil {
		t.Error("the disk was not asked again")
	}
}

// Only a low disk throttles the writer, and the delay grows as the free space shrinks.
func TestDelay(t *testing.T) {
	s := newStore(t.TempDir())
	for room, want := range map[uint64]time.Duration{1 << 30: 0, 256 << 20: minTimeToFull / 256, 32 << 20: minTimeToFull / 32, 0: maxWriteDelay} {
		s.Space = func() datadir.Space { return datadir.Space{Free: datadir.Reserve + room} }
		s.Keep(make([]byte, 1<<20))
		if got, again := s.Delay(), s.Delay(); got != want || again != 0 {
			t.Errorf("with room for %d bytes: %s and then %s, want %s once", room, got, again, want)
		}
	}
}
