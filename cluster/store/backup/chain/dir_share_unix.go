//go:build unix

package chain

import (
	"io/fs"
	"os"
	"syscall"
)

// sharePermissions sets a file's mode, and gives it the group of the store's directory. It ignores
// errors: only the file's owner can make these changes, and not on every file system. A master that
// is locked out as a result reports that when its own backups fail.
func sharePermissions(path string, mode fs.FileMode, store fs.FileInfo) {
	owner, ok := store.Sys().(*syscall.Stat_t)
	if !ok || mode&0o077 == 0 {
		return
	}
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0) // other users can plant symlinks here
	if err != nil {
		return
	}
	defer f.Close()
	if f.Chown(-1, int(owner.Gid)) == nil || mode&0o007 != 0 {
		_ = f.Chmod(mode)
	}
}
