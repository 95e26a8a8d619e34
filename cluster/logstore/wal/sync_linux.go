package wal

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// datasync makes what was written to the file durable.
func datasync(f *os.File) error {
	for {
		err := unix.Fdatasync(int(f.Fd()))
		if !errors.Is(err, unix.EINTR) {
			return os.NewSyscallError("fdatasync", err)
		}
	}
}

// allocate gives the file its size and its blocks, so that no write changes them.
func allocate(f *os.File, size int64) error {
	err := unix.Fallocate(int(f.Fd()), 0, 0, size)
	if errors.Is(err, unix.EOPNOTSUPP) {
		return f.Truncate(size)
	}
	return os.NewSyscallError("fallocate", err)
}

// openUncached opens a file for direct reads and writes; nil: it cannot be. Other file systems than these
// refuse that, pretend it, or make it slow.
func openUncached(path string) *os.File {
	var fs unix.Statfs_t
	if unix.Statfs(path, &fs) != nil || fs.Type != unix.EXT4_SUPER_MAGIC && fs.Type != unix.XFS_SUPER_MAGIC {
		return nil
	}
	f, _ := os.OpenFile(path, os.O_RDWR|unix.O_DIRECT, 0)
	return f
}
