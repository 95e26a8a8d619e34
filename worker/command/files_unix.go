//go:build unix

package command

import (
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// belongsTo reports whether file has the same owner as dir, and no other hard link.
func belongsTo(file, dir fs.FileInfo) bool {
	stat := file.Sys().(*syscall.Stat_t)
	return stat.Nlink == 1 && stat.Uid == dir.Sys().(*syscall.Stat_t).Uid
}

func tryLock(f *os.File) bool { return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil }

// breakLock removes a lock file if it belongs to this user and no process holds the lock. It
// reports whether it removed the file.
func breakLock(name string, info fs.FileInfo) bool {
	if int(info.Sys().(*syscall.Stat_t).Uid) != os.Geteuid() {
		return false
	}
	f, err := os.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	return tryLock(f) && os.Remove(name) == nil
}
