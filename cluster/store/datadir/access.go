//go:build unix

package datadir

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"syscall"
)

// The mode bits that let users other than the owner modify a directory.
const (
	groupWriteBit     fs.FileMode = 0o020
	otherWriteBit     fs.FileMode = 0o002
	nonOwnerWriteBits             = groupWriteBit | otherWriteBit
)

// checkAccess returns an error if other users could modify the data directory, or if it does not
// belong to this user. If this user owns the directory, it removes the group's write permission. It
// also accepts, unchanged, a directory that root owns and that one of this user's groups may write,
// because Kubernetes mounts volumes that way with fsGroup.
func checkAccess(path string, info fs.FileInfo) error {
	mode := info.Mode().Perm()
	stat, ok := info.Sys().(*syscall.Stat_t)
	isOwner := !ok || int(stat.Uid) == os.Geteuid()
	if !isOwner && (stat.Uid != 0 || mode&groupWriteBit == 0 || !isInGroup(int(stat.Gid))) {
		return diskError(path, "the data directory (mode %04o) belongs to uid %d and this process runs as uid %d: run as its owner or chown it",
			mode, stat.Uid, os.Geteuid())
	}
	if mode&otherWriteBit != 0 {
		return diskError(path, "the data directory can be written by others (mode %04o): chmod 700 %s", mode, path)
	}
	if !isOwner || mode&groupWriteBit == 0 {
		return nil
	}
	// Some volumes have a fixed mode. Group write access is tolerated there.
	err := os.Chmod(path, info.Mode()&^nonOwnerWriteBits)
	if err != nil && !errors.Is(err, fs.ErrPermission) && !errors.Is(err, errors.ErrUnsupported) && !errors.Is(err, syscall.EROFS) {
		return diskError(path, "remove group write permission from the data directory: %w", err)
	}
	return nil
}

func isInGroup(gid int) bool {
	groups, _ := os.Getgroups() // on error, only the effective group counts
	return gid == os.Getegid() || slices.Contains(groups, gid)
}
