//go:build unix

package command

import (
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// belongsTo reports whether a file has the owner of a directory, and no other name.
func belongsTo(file, dir fs.FileInfo) bool {
	stat := file.Sys().(*syscall.Stat_t)
	return stat.Nlink == 1 && stat.Uid == dir.Sys().(*syscall.Stat_t).Uid
}

func tryLock(f *os.File) bool { return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil }

// breakLock removes a lock file of this user unless a process holds it, and reports whether it has.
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
