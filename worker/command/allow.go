package command

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/worker"
)

// filePatience is how long a program may be missing while its file is replaced, as in
// an upgrade, before the worker is taken not to have it.
const filePatience = time.Second

// allowed is the set of programs that may run: by the name a task may use, the
// absolute path that it had at the start.
type allowed struct {
	all      bool
	programs map[string]string
	patience time.Duration
}

// resolveAll finds every program now, so that a worker that cannot do its work
// does not start.
func resolveAll(names []string) (allowed, error) {
	a := allowed{programs: map[string]string{}, patience: filePatience}
	if len(names) == 0 {
		return a, errors.New("no program is allowed: list the allowed programs, or use * for all")
	}
	var errs []error
	for _, name := range names {
		if name == "*" {
			a.all = true
			continue
		}
		path, err := resolve(name)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		a.programs[name], a.programs[path] = path, path
	}
	return a, errors.Join(errs...)
}

// path returns the absolute path of the program that a task names. Its error is
// marked with what it means for the task.
func (a allowed) path(ctx context.Context, name string) (string, error) {
	if err := checkName(name); err != nil {
		return "", worker.Permanent(err)
	}
	known, ok := a.programs[name]
	if !ok && !a.all {
		return "", worker.CannotRun(fmt.Errorf("program %.64q is not allowed at this worker", name))
	}
	if ok && checkFile(name, known) == nil {
		return known, nil
	}
	path, err := resolve(name)
	for end := time.Now().Add(a.patience); err != nil && time.Now().Before(end); path, err = resolve(name) {
		select {
		case <-time.After(a.patience / 10):
		case <-ctx.Done():
			return "", context.Cause(ctx)
		}
	}
	if err != nil {
		return "", untilFound(name, err)
	}
	return path, nil
}

// anyCode reports whether tasks can run whatever they like, directly or through a shell.
func (a allowed) anyCode() bool { return a.all || a.programs["sh"] != "" || a.programs["bash"] != "" }

// names returns how tasks may name the programs; nil: all.
func (a allowed) names() []string {
	if a.all {
		return nil
	}
	return slices.Sorted(maps.Keys(a.programs))
}

// Programs converts the commands in Config.Allow to the value for worker.Config.Programs, so that
// the worker receives no tasks with other commands.
func Programs(allow []string) ([]string, error) {
	a, err := resolveAll(allow)
	return a.names(), err
}

// checkName refuses what names no program on any machine.
func checkName(name string) error {
	switch {
	case name == "":
		return errors.New("program name is empty")
	case strings.ContainsRune(name, 0):
		return fmt.Errorf("program %.64q: holds a NUL byte", name)
	case !filepath.IsAbs(name) && strings.ContainsAny(name, separators):
		return fmt.Errorf("program %.64q: want a name or an absolute path, not a relative one", name)
	}
	return nil
}

// resolve returns the absolute path of a program and refuses what must not run.
func resolve(name string) (string, error) {
	if err := checkName(name); err != nil {
		return "", err
	}
	path := withExtension(name)
	if !filepath.IsAbs(name) {
		found, err := exec.LookPath(name)
		if err != nil {
			return "", fmt.Errorf("program %.64q: %w", name, errors.Unwrap(err))
		}
		if path = found; !filepath.IsAbs(path) {
			return "", fmt.Errorf("program %.64q: found at %s, which is a relative path", name, path)
		}
	}
	return path, checkFile(name, path)
}

// checkFile refuses a file that must not run.
func checkFile(name, path string) error {
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return fmt.Errorf("program %.64q: %w", name, errors.Unwrap(err))
	case info.IsDir():
		return fmt.Errorf("program %.64q: %s is a directory", name, path)
	case !info.Mode().IsRegular():
		return fmt.Errorf("program %.64q: %s is not a regular file", name, path)
	case hasModes && info.Mode()&0o111 == 0:
		return fmt.Errorf("program %.64q: %s is not executable", name, path)
	case hasModes && info.Mode()&0o002 != 0:
		return fmt.Errorf("program %.64q: %s is writable by everybody", name, path)
	}
	return nil
}
