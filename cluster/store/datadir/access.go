//go:build unix

package datadir

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"syscall"
)

// Bits of a directory's mode that let somebody else change what is in it.
const (
	groupWriteBit     fs.FileMode = 0o020
	otherWriteBit     fs.FileMode = 0o002
	nonOwnerWriteBits             = groupWriteBit | otherWriteBit
)

// checkAccess returns an error if others could change the data directory, or if it is not
// for this user. A directory of our own that its group may write is put right. One of root's
// that a group of ours may write is a volume as Kubernetes mounts it with fsGroup, and stays
// as it is.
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
	// Some volumes have one mode for good: then their group is as far as they go.
	err := os.Chmod(path, info.Mode()&^nonOwnerWriteBits)
	if err != nil && !errors.Is(err, fs.ErrPermission) && !errors.Is(err, errors.ErrUnsupported) && !errors.Is(err, syscall.EROFS) {
		return diskError(path, "keep the group from writing to the data directory: %w", err)
	}
	return nil
}

func isInGroup(gid int) bool {
	groups, _ := os.Getgroups() // without them, the effective one counts
	return gid == os.Getegid() || slices.Contains(groups, gid)
}
