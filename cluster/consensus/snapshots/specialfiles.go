package snapshots

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// removeSpecialFiles removes symlinks, pipes and sockets that have the names of files that Raft's
// snapshot store opens. Raft would follow them out of the directory, or block on them, and they
// hold no data that could be lost. Raft ignores all other files that are not snapshots.
func removeSpecialFiles(dir string) error {
	list, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	names := []string{filepath.Join(dir, "permTest")} // Raft writes this file at each start
	for _, e := range list {
		if e.IsDir() {
			names = append(names, filepath.Join(dir, e.Name(), "meta.json"), filepath.Join(dir, e.Name(), "state.bin"))
		}
	}
	for _, name := range names {
		if info, statErr := os.Lstat(name); statErr == nil && !info.Mode().IsRegular() && !info.IsDir() {
			err = errors.Join(err, os.Remove(name))
		}
	}
	return err
}
