package command

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
)

// The guard removes directories after a crash, unless it dies too or the system has none. A directory with a task's files
// therefore has a lock file, by which the next worker finds that it is abandoned.
const lockSuffix = ".files-lock"

// lockDirectory returns the open lock file of a directory. It is empty until it is locked.
func lockDirectory(dir string) (*os.File, error) {
	f, err := os.OpenFile(dir+lockSuffix, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err == nil && tryLock(f) {
		err = f.Truncate(1)
	}
	return f, err
}

// removeAbandonedDirs removes the directories that dead workers of this user have left.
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
