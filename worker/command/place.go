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

// place is where one program runs.
type place struct {
	mark string // names it, and is in the environment of what the program starts
	// dir is a new directory, for a program that is confined or runs as another user: its working
	// directory, if its task names none, and its TMPDIR. "": it has the worker's.
	dir   string
	group *os.File // the directory of its control group; nil: it is in the worker's

	work *os.Root // its working directory, if that is dir or below it

	// A task with files always has a dir, and these.
	lock     *os.File
	received time.Time // the modification time that its files start with
}

// directoryOf returns the name of the directory of the program with a mark.
func directoryOf(mark string) string {
	dir, err := filepath.Abs(filepath.Join(os.TempDir(), "taskraft-"+mark))
	if err != nil { // the worker's working directory is gone
		dir = "/tmp/taskraft-" + mark
	}
	return dir
}

// newPlace makes what a program needs before it starts.
func (r *runner) newPlace(ctx context.Context, mark string, task *payload) (p place, err error) {
	p.mark = mark
	if r.alone() || task.HasFiles() {
		if err = r.makeDirectory(ctx, task, &p); err != nil {
			err = fmt.Errorf("create its directory in TMPDIR (%s): %w", os.TempDir(), err)
		}
	}
	if r.grouped && err == nil {
		p.group, err = ours.beginGroup(mark, r.limits)
	}
	if err != nil {
		return place{}, errors.Join(err, p.close())
	}
	return p, nil
}

func (r *runner) makeDirectory(ctx context.Context, task *payload, p *place) (err error) {
	dir := directoryOf(p.mark)
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	p.dir = dir
	switch {
	case task.HasFiles():
		p.lock, err = lockDirectory(dir)
		if err == nil {
			err = r.receive(ctx, task, p)
		}
	case task.Dir == "":
		p.work, err = os.OpenRoot(dir)
	}
	if err != nil {
		return err
	}
	return r.as.own(dir)
}

// workDir returns the working directory of a task that names none; "": the worker's.
func (p place) workDir() string {
	if p.work != nil {
		return p.work.Name()
	}
	return p.dir
}

// oomKills returns how many processes of the place's control group the kernel has killed for memory, if it counts them.
func (p place) oomKills() (kills uint64, counted bool) {
	if p.group == nil {
		return 0, false
	}
	return readOOMKills(filepath.Join(p.group.Name(), "memory.events"))
}

// close removes the place, with all that the program has left there.
func (p place) close() error {
	if p.group != nil {
		_ = p.group.Close() // it was only read
		ours.endGroup(p.mark)
	}
	if p.work != nil {
		_ = p.work.Close() // a directory has nothing to flush
	}
	err := removeTree(p.dir)
	if p.lock != nil {
		err = errors.Join(err, p.lock.Close(), os.RemoveAll(p.lock.Name()))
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

// removeDirectories removes those of all programs whose marks begin with prefix.
func removeDirectories(prefix string) {
	left, _ := filepath.Glob(directoryOf(prefix) + "*") // marks have no character of patterns
	for _, dir := range left {
		_ = removeTree(dir) // the worker has ended: there is nobody to tell
	}
}

// environ returns what the place is to the program there.
func (r *runner) environAt(p place) []string {
	env := r.as.environ()
	if p.dir == "" {
		return env
	}
	if r.homeless {
		env = append(env, "HOME="+p.dir)
	}
	return append(env, "TMPDIR="+p.dir)
}

// alone reports whether each program has a directory of its own and a session of its own.
func (r *runner) alone() bool { return r.confined != nil || r.as != nil }

// within reports whether a path is one of dirs or below it.
func within(path string, dirs []string) bool {
	for _, dir := range dirs {
		if rest, err := filepath.Rel(dir, path); err == nil && rest != ".." && !strings.HasPrefix(rest, "../") {
			return true
		}
	}
	return false
}
