package snapshots

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/taskraft/taskraft/fsm"
)

// openFDsUnder returns the descriptors of the files under dir that this process has open.
func openFDsUnder(dir string) (found []int, err error) {
	links, err := filepath.Glob("/proc/self/fd/*")
	for _, l := range links {
		if to, linkErr := os.Readlink(l); linkErr != nil || !strings.HasPrefix(to, dir) {
			continue
		}
		fd, err := strconv.Atoi(filepath.Base(l))
		if err != nil {
			return nil, err
		}
		found = append(found, fd)
	}
	return found, err
}

// simulateFullDisk makes every further write to the open files under dir fail with ENOSPC.
func simulateFullDisk(t *testing.T, dir string) {
	t.Helper()
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer full.Close()
	open, err := openFDsUnder(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, fd := range open {
		if err := unix.Dup3(int(full.Fd()), fd, unix.O_CLOEXEC); err != nil {
			t.Fatal(err)
		}
	}
	if len(open) != 1 {
		t.Fatalf("%d open files in %s, want the one of the snapshot", len(open), dir)
	}
}

func TestSnapshotOnFullDiskLeavesNoFiles(t *testing.T) {
	dir := t.TempDir()
	s := openTestStore(t, dir)
	t.Run("taken", func(t *testing.T) {
		sink := createSnapshot(t, s, 7)
		simulateFullDisk(t, dir)
		if err := (StateWriter{Frozen: fsm.New().Snapshot()}).Persist(sink); !errors.Is(err, unix.ENOSPC) {
			t.Errorf("got %v, want %v", err, unix.ENOSPC)
		}
	})
	t.Run("cut off while written", func(t *testing.T) { // as Raft does on an InstallSnapshot
		sink := createSnapshot(t, s, 8)
		simulateFullDisk(t, dir)
		if _, err := sink.Write(make([]byte, 1<<20)); !errors.Is(err, unix.ENOSPC) {
			t.Errorf("got %v, want %v", err, unix.ENOSPC)
		}
		if err := sink.Cancel(); !errors.Is(err, unix.ENOSPC) {
			t.Errorf("got %v, want %v: Raft's sink has changed", err, unix.ENOSPC)
		}
	})
	if left := unfinishedSnapshots(t, dir); len(left) > 0 {
		t.Errorf("left: %v", left)
	}
}
