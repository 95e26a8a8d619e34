//go:build unix

package chain

import (
	"io/fs"
	"os"
	"syscall"
)

// sharePermissions gives a file a mode, and the group of the store. Only its owner can, and not on every file system. A master
// that is locked out reports that with its own backups.
func sharePermissions(path string, mode fs.FileMode, store fs.FileInfo) {
	owner, ok := store.Sys().(*syscall.Stat_t)
	if !ok || mode&0o077 == 0 {
		return
	}
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0) // others can put links there
	if err != nil {
		return
	}
	defer f.Close()
	if f.Chown(-1, int(owner.Gid)) == nil || mode&0o007 != 0 {
		_ = f.Chmod(mode)
	}
}
