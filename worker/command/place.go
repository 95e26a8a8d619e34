package command

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// workspace is where one program runs.
type workspace struct {
	runID string // names it, and is in the environment of what the program starts
	// dir is a new directory, for a program that is confined or runs as another user: its working
	// directory, if its task names none, and its TMPDIR. "": it has the worker's.
	dir    string
	cgroup *os.File // the directory of its control group; nil: it is in the worker's

	work *os.Root // its working directory, if that is dir or below it

	// A task with files always has a dir, and these.
	lock          *os.File
	stagedModTime time.Time // the modification time that its files start with
}

// workspaceDir returns the name of the directory of the program with a mark.
func workspaceDir(runID string) string {
	dir, err := filepath.Abs(filepath.Join(os.TempDir(), "taskraft-"+runID))
	if err != nil { // the worker's working directory is gone
		dir = "/tmp/taskraft-" + runID
	}
	return dir
}

// newWorkspace makes what a program needs before it starts.
func (r *runner) newWorkspace(ctx context.Context, runID string, task *payload) (ws workspace, err error) {
	ws.runID = runID
	if r.isolatesCommands() || task.HasFiles() {
		if err = r.createDirectory(ctx, task, &ws); err != nil {
			err = fmt.Errorf("create its directory in TMPDIR (%s): %w", os.TempDir(), err)
		}
	}
	if r.useCgroups && err == nil {
		ws.cgroup, err = registry.createCgroup(runID, r.limits)
	}
	if err != nil {
		return workspace{}, errors.Join(err, ws.close())
	}
	return ws, nil
}

func (r *runner) createDirectory(ctx context.Context, task *payload, ws *workspace) (err error) {
	dir := workspaceDir(ws.runID)
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	ws.dir = dir
	switch {
	case task.HasFiles():
		ws.lock, err = lockDirectory(dir)
		if err == nil {
			err = r.stageFiles(ctx, task, ws)
		}
	case task.Dir == "":
		ws.work, err = os.OpenRoot(dir)
	}
	if err != nil {
		return err
	}
	return r.runAs.chown(dir)
}

// workDir returns the working directory of a task that names none; "": the worker's.
func (ws workspace) workDir() string {
	if ws.work != nil {
		return ws.work.Name()
	}
	return ws.dir
}

// oomKills returns how many processes of the place's control group the kernel has killed for memory, if it counts them.
func (ws workspace) oomKills() (kills uint64, counted bool) {
	if ws.cgroup == nil {
		return 0, false
	}
	return readOOMKills(filepath.Join(ws.cgroup.Name(), "memory.events"))
}

// close removes the place, with all that the program has left there.
func (ws workspace) close() error {
	if ws.cgroup != nil {
		_ = ws.cgroup.Close() // it was only read
		registry.removeCgroup(ws.runID)
	}
	if ws.work != nil {
		_ = ws.work.Close() // a directory has nothing to flush
	}
	err := removeTree(ws.dir)
	if ws.lock != nil {
		err = errors.Join(err, ws.lock.Close(), os.RemoveAll(ws.lock.Name()))
	}
	if err != nil {
		return fmt.Errorf("remove the directory of a program: %w", err)
	}
	return nil
}

func removeTree(dir string) error {
	if dir == "" {
		return nil
	}
	err := os.RemoveAll(dir)
	if err == nil || os.Geteuid() == 0 { // root may write everywhere, and follows no link that another user has put here
		return err
	}
	// Some programs leave directories that their owner may not write, as Go does with modules.
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	_ = fs.WalkDir(root.FS(), ".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() {
			_ = root.Chmod(path, 0o700) // what cannot be removed for it is reported below
		}
		return nil
	})
	return os.RemoveAll(dir)
}

// removeWorkspaceDirs removes those of all programs whose marks begin with prefix.
func removeWorkspaceDirs(prefix string) {
	dirs, _ := filepath.Glob(workspaceDir(prefix) + "*") // marks have no character of patterns
	for _, dir := range dirs {
		_ = removeTree(dir) // the worker has ended: there is nobody to tell
	}
}

// environ returns what the place is to the program there.
func (r *runner) workspaceEnv(ws workspace) []string {
	env := r.runAs.environ()
	if ws.dir == "" {
		return env
	}
	if r.homeUnreadable {
		env = append(env, "HOME="+ws.dir)
	}
	return append(env, "TMPDIR="+ws.dir)
}

// isolatesCommands reports whether each program has a directory of its own and a session of its own.
func (r *runner) isolatesCommands() bool { return r.sandbox != nil || r.runAs != nil }

// isWithin reports whether a path is one of dirs or below it.
func isWithin(path string, dirs []string) bool {
	for _, dir := range dirs {
		if rest, err := filepath.Rel(dir, path); err == nil && rest != ".." && !strings.HasPrefix(rest, "../") {
			return true
		}
	}
	return false
}
