package snapshots

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// removeSpecialFiles removes what Raft's store of snapshots would follow out of its folder, or
// wait for: links, pipes and sockets under the names that it opens, whatever they are. They
// hold nothing that could be lost. All else that is no snapshot it passes over.
func removeSpecialFiles(dir string) error {
	list, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	names := []string{filepath.Join(dir, "permTest")} // Raft writes it at each start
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
