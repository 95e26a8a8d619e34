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

// workspace holds the directory and the cgroup in which one command runs.
type workspace struct {
	runID string // names the workspace, and is in the environment of the command and its descendants
	// dir is the command's private directory, if it is sandboxed, runs as another user or has
	// files. It is the command's TMPDIR, and holds its working directory unless the task names one.
	// If dir is "", the command uses the worker's directories.
	dir    string
	cgroup *os.File // the open directory of the command's cgroup; nil if it runs in the worker's cgroup

	work *os.Root // the working directory, if that is dir or below it

	// lock is the open lock file that shows other workers that dir is in use. It and stagedModTime
	// are set only for a task that brings files.
	lock          *os.File
	stagedModTime time.Time // the initial modification time of the task's files
}

// workspaceDir returns the absolute path of the private directory for a run id.
func workspaceDir(runID string) string {
	dir, err := filepath.Abs(filepath.Join(os.TempDir(), "taskraft-"+runID))
	if err != nil { // the worker's working directory has been deleted
		dir = "/tmp/taskraft-" + runID
	}
	return dir
}

// newWorkspace creates the directory and the cgroup that a command needs, if any, and downloads its
// files. The caller must close the workspace.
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

// workDir returns the working directory for a task that names none. "" means the worker's working
// directory.
func (ws workspace) workDir() string {
	if ws.work != nil {
		return ws.work.Name()
	}
	return ws.dir
}

// oomKills returns how many processes the OOM killer has killed in the workspace's cgroup. counted
// is false if there is no such counter.
func (ws workspace) oomKills() (kills uint64, counted bool) {
	if ws.cgroup == nil {
		return 0, false
	}
	return readOOMKills(filepath.Join(ws.cgroup.Name(), "memory.events"))
}

// close removes the cgroup and the directory, with everything that the command has left there.
func (ws workspace) close() error {
	if ws.cgroup != nil {
		_ = ws.cgroup.Close() // it was opened read-only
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
	if err == nil || os.Geteuid() == 0 { // root needs no chmod, and must not follow links that another user has put here
		return err
	}
	// Some programs leave read-only directories, such as Go's module cache. Make them writable.
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	_ = fs.WalkDir(root.FS(), ".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() {
			_ = root.Chmod(path, 0o700) // RemoveAll below reports the consequence of a failure
		}
		return nil
	})
	return os.RemoveAll(dir)
}

// removeWorkspaceDirs removes the directories of all commands whose run ids start with prefix.
func removeWorkspaceDirs(prefix string) {
	dirs, _ := filepath.Glob(workspaceDir(prefix) + "*") // run ids contain no glob characters
	for _, dir := range dirs {
		_ = removeTree(dir) // the worker has exited, so errors cannot be reported
	}
}

// workspaceEnv returns the environment variables for the command's user and its private directory.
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

// isolatesCommands reports whether each command gets its own directory and its own session.
func (r *runner) isolatesCommands() bool { return r.sandbox != nil || r.runAs != nil }

// isWithin reports whether path is one of dirs or is below one of them.
func isWithin(path string, dirs []string) bool {
	for _, dir := range dirs {
		if rest, err := filepath.Rel(dir, path); err == nil && rest != ".." && !strings.HasPrefix(rest, "../") {
			return true
		}
	}
	return false
}
