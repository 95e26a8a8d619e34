//go:build unix

package datadir

import (
	"io/fs"
	"syscall"

	"golang.org/x/sys/unix"
)

// Measure measures the file system that path is on.
func Measure(path string) (Space, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(path, &st); err != nil {
		return Space{}, err
	}
	block := uint64(st.Bsize)
	return Space{
		Free:        uint64(st.Bavail) * block,
		Total:       st.Blocks * block,
		FreeInodes:  uint64(st.Ffree),
		TotalInodes: uint64(st.Files),
	}, nil
}

// allocatedBytes returns the bytes that a file takes on disk, which for a sparse file is less than its size.
func allocatedBytes(info fs.FileInfo) int64 { return info.Sys().(*syscall.Stat_t).Blocks * 512 }
