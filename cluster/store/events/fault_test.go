package events

import (
	"errors"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// faultyDisk is a file system whose writes fail or hang on demand.
type faultyDisk struct {
	osFileSystem
	fails atomic.Bool
	hang  chan struct{} // if not nil, writes block until it is closed
	stuck chan struct{}
}

type faultyFile struct {
	writableFile
	disk *faultyDisk
}

func (d *faultyDisk) open(path string) (writableFile, error) {
	f, err := d.osFileSystem.open(path)
	return &faultyFile{f, d}, err
}

func (f *faultyFile) Write(b []byte) (int, error) {
	if f.disk.fails.Load() {
		n, _ := f.writableFile.Write(b[:len(b)/2])
		return n, syscall.ENOSPC
	}
	if f.disk.hang != nil {
		select {
		case f.disk.stuck <- struct{}{}:
		default:
		}
		<-f.disk.hang
	}
	return f.writableFile.Write(b)
}

func mustFlush(t *testing.T, r *Ring) {
	t.Helper()
	if err := r.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// On a full disk the ring continues in memory, and writes those events once there is space again.
func TestRingSurvivesFullDisk(t *testing.T) {
	disk := new(faultyDisk)
	cfg := smallConfig(t)
	cfg.files, cfg.DiskBytes = disk, 4<<20
	synctest.Test(t, func(t *testing.T) {
		r := Open(cfg)
		defer r.Close()
		appendEntries(r, 1, 2000)
		mustFlush(t, r)
		mustReadAndVerify(t, r, Cursor{}, 2000)
		disk.fails.Store(true)
		appendEntries(r, 2001, 4000)
		if r.Flush(t.Context()) == nil {
			t.Error("a flush to a full disk has succeeded")
		}
		if st := r.Stats(); st.SegmentsFailed != 0 || st.Last != 4000 {
			t.Fatalf("on a full disk: %+v", st)
		}
		mustReadAndVerify(t, r, Cursor{}, 4000)
		disk.fails.Store(false)
		time.Sleep(retryDelay)
		appendEntries(r, 4001, 4010)
		time.Sleep(retryDelay)
		if st := r.Stats(); st.Segments == 0 {
			t.Fatalf("when there is room again: %+v", st)
		}
		appendEntries(r, 4011, 8000)
		r.Close()
		mustReadAndVerify(t, openRing(t, cfg), Cursor{}, 8000)
	})
}

// Nothing waits for a hung disk, and the events that it missed are reported as compacted.
func TestHungDiskDoesNotBlockAppends(t *testing.T) {
	disk := &faultyDisk{hang: make(chan struct{}), stuck: make(chan struct{}, 1)}
	cfg := smallConfig(t)
	cfg.files, cfg.MemoryBytes = disk, 256<<10
	r := Open(cfg)
	defer r.Close()
	appendEntries(r, 1, 1000)
	<-disk.stuck
	appendEntries(r, 1001, 8000) // far more than memory holds
	oldest := wantCompacted(t, r, 1)
	mustReadAndVerify(t, r, Cursor{Index: oldest}, 8000)
	close(disk.hang)
	appendEntries(r, 8001, 8100)
	mustFlush(t, r)
	mustReadAndVerify(t, r, Cursor{Index: oldest}, 8100)
	if st := r.Stats(); st.Segments == 0 {
		t.Errorf("after the disk came back: %+v", st)
	}
	r.Close()
	r = openRing(t, cfg)
	if got, last := r.Range(); got > oldest || last != 8100 {
		t.Errorf("opened with %d to %d, want %d to 8100", got, last, oldest)
	}
	if _, err := readAndVerify(t, r, Cursor{Index: oldest}, 8100); err != nil && !errors.As(err, new(*CompactedError)) {
		t.Error(err)
	}
}
