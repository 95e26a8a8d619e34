package datadir

import (
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// dirtyBytes returns how many bytes of a file the kernel has not started to write back.
func dirtyBytes(t *testing.T, f *os.File) int64 {
	t.Helper()
	var stat unix.Cachestat_t
	if err := unix.Cachestat(uint(f.Fd()), &unix.CachestatRange{}, &stat, 0); err != nil {
		t.Skipf("the kernel does not say what is unwritten: %v", err)
	}
	return int64(stat.Dirty) * int64(os.Getpagesize())
}

func TestGrowingSpoolIsWrittenBack(t *testing.T) {
	spool, err := mustOpen(t, t.TempDir(), createOptions("n1")).Spool()
	if err != nil {
		t.Fatal(err)
	}
	defer spool.Close()
	var fs unix.Statfs_t
	if err := unix.Fstatfs(int(spool.Fd()), &fs); err != nil || (fs.Type != unix.EXT4_SUPER_MAGIC && fs.Type != unix.XFS_SUPER_MAGIC) {
		t.Skip("not every file system writes a part of a file when it is asked to")
	}
	const size, piece = 16 * writebackChunkBytes, 100_000
	for at := int64(0); at < size; at += piece {
		if _, err := spool.WriteAt(make([]byte, piece), at); err != nil {
			t.Fatal(err)
		}
		for spool.writeBehind.busy.Load() {
			runtime.Gosched()
		}
	}
	if left := dirtyBytes(t, spool.File); left > 2*writebackChunkBytes {
		t.Errorf("%d of %d bytes wait for the kernel", left, size)
	}
}
