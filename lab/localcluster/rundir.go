package localcluster

import (
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/taskraft/taskraft/cluster/store/datadir"
)

// MakeRunDir creates a new directory under parent for the data of one run, and creates parent if
// necessary. It rejects an in-memory file system, on which measurements of durability or speed are
// meaningless. storage describes the file system and its fsync latency.
func MakeRunDir(parent string) (dir, storage string, err error) {
	if err := os.MkdirAll(parent, 0o755); err != nil {
		return "", "", fmt.Errorf("create a data directory: %w", err)
	}
	fs, fsync, err := datadir.Probe(parent)
	if err != nil {
		return "", "", fmt.Errorf("look at the data directory: %w", err)
	}
	if datadir.IsVolatileFS(fs) {
		return "", "", fmt.Errorf("%s is on %s: kill -9 and fsync prove nothing there; use a directory on a disk", parent, fs)
	}
	dir, err = os.MkdirTemp(parent, "run-")
	if err != nil {
		return "", "", fmt.Errorf("create a data directory: %w", err)
	}
	dir, err = filepath.Abs(dir)
	return dir, fmt.Sprintf("%s, fsync p50 %s", fs, fsync.Round(10*time.Microsecond)), err
}
