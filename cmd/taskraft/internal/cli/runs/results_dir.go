package runs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
)

// PrepareResultsDir creates the --results directory for a run with the given number of tasks, so
// that a bad path is detected before any task runs. It rejects a directory with results that the run
// would not overwrite. They would pass for results of this run, and may be the only copy.
func PrepareResultsDir(f CollectFlags, tasks uint64) error {
	if f.Results == "" {
		return nil
	}
	if err := os.MkdirAll(f.Results, 0o777); err != nil {
		return exit.With(exit.Usage, "", "--results: %w", err)
	}
	stale := slices.DeleteFunc(savedResults(f.Results), func(n uint64) bool { return n <= tasks })
	if len(stale) > 0 {
		return exit.With(exit.Conflict, "remove them, or choose another directory for --results",
			"%s has the results of %s of an earlier run, numbered from %d, which would mix with the new ones", f.Results, phrase.Plural(len(stale), "task"), slices.Min(stale))
	}
	return nil
}

// ClearResultsDir removes the files that a new run is about to overwrite, so that the directory
// does not hold results of two runs if the new one is interrupted.
func ClearResultsDir(f CollectFlags) error {
	if f.Results == "" {
		return nil
	}
	for _, n := range savedResults(f.Results) {
		for _, name := range []string{"status", "stdout", "stderr", "input"} {
			err := os.Remove(filepath.Join(f.Results, strconv.FormatUint(n, 10), name))
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
	}
	return nil
}

// savedResults returns the numbers of the tasks whose results are in dir.
func savedResults(dir string) (numbers []uint64) {
	entries, _ := os.ReadDir(dir) // writing results needs no permission to list the directory
	for _, entry := range entries {
		n, err := strconv.ParseUint(entry.Name(), 10, 64)
		if err == nil && app.AllExist([]string{filepath.Join(dir, entry.Name(), "input")}) {
			numbers = append(numbers, n)
		}
	}
	return numbers
}
