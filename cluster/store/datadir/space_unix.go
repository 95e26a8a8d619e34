//go:build unix

package datadir

import (
	"io/fs"
	"syscall"

	"golang.org/x/sys/unix"
)

// Measure returns the space of the file system that contains path.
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

// allocatedBytes returns the disk space that a file occupies, which is less than its size if it is
// sparse.
func allocatedBytes(info fs.FileInfo) int64 { return info.Sys().(*syscall.Stat_t).Blocks * 512 }
