package command

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
)

// lockSuffix names the lock file of a directory that holds a task's files. The guard removes such
// directories after a crash, but it may die too, and some systems have no guard. The lock file lets
// the next worker detect that the directory is abandoned.
const lockSuffix = ".files-lock"

// lockDirectory creates and locks the lock file of dir, and returns it open. The file stays empty
// until it is locked, so that no other worker mistakes a new file for an abandoned one.
func lockDirectory(dir string) (*os.File, error) {
	f, err := os.OpenFile(dir+lockSuffix, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err == nil && tryLock(f) {
		err = f.Truncate(1)
	}
	return f, err
}

// removeAbandonedDirs removes the directories that crashed workers of this user have left behind.
func removeAbandonedDirs(log *slog.Logger) {
	locks, _ := filepath.Glob(workspaceDir("*") + lockSuffix) // a malformed pattern matches nothing
	for _, name := range locks {
		if info, err := os.Lstat(name); err != nil || !info.Mode().IsRegular() || info.Size() != 1 || !breakLock(name, info) {
			continue
		}
		dir := strings.TrimSuffix(name, lockSuffix)
		if err := errors.Join(removeTree(dir), os.RemoveAll(dir+".steps")); err != nil {
			log.Warn("cannot remove the files of a worker that has crashed", "err", err)
		}
	}
}
