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

// missingProgramTimeout is how long to wait for a program whose file is missing, as it is briefly
// during an upgrade, before the worker concludes that it does not have the program.
const missingProgramTimeout = time.Second

// allowlist is the set of programs that may run. It maps each name that a task may use to the
// absolute path that the program had when the worker started.
type allowlist struct {
	all            bool
	paths          map[string]string
	missingTimeout time.Duration
}

// newAllowlist resolves all programs immediately, so that a worker that lacks one of them fails to
// start.
func newAllowlist(names []string) (allowlist, error) {
	a := allowlist{paths: map[string]string{}, missingTimeout: missingProgramTimeout}
	if len(names) == 0 {
		return a, errors.New("no program is allowed: list the allowed programs, or use * for all")
	}
	var errs []error
	for _, name := range names {
		if name == "*" {
			a.all = true
			continue
		}
		path, err := resolveProgram(name)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		a.paths[name], a.paths[path] = path, path
	}
	return a, errors.Join(errs...)
}

// lookup returns the absolute path of the program that a task names. Its errors are already
// classified for the worker, with worker.Permanent or worker.CannotRun, unless ctx is done.
func (a allowlist) lookup(ctx context.Context, name string) (string, error) {
	if err := checkProgramName(name); err != nil {
		return "", worker.Permanent(err)
	}
	known, ok := a.paths[name]
	if !ok && !a.all {
		return "", worker.CannotRun(fmt.Errorf("program %.64q is not allowed at this worker", name))
	}
	if ok && checkProgramFile(name, known) == nil {
		return known, nil
	}
	path, err := resolveProgram(name)
	for deadline := time.Now().Add(a.missingTimeout); err != nil && time.Now().Before(deadline); path, err = resolveProgram(name) {
		select {
		case <-time.After(a.missingTimeout / 10):
		case <-ctx.Done():
			return "", context.Cause(ctx)
		}
	}
	if err != nil {
		return "", cannotRunUntilProgramFound(name, err)
	}
	return path, nil
}

// allowsAnyCode reports whether tasks can run any code, either directly or through a shell.
func (a allowlist) allowsAnyCode() bool { return a.all || a.paths["sh"] != "" || a.paths["bash"] != "" }

// names returns the names that tasks may use for the allowed programs, or nil if all programs are
// allowed.
func (a allowlist) names() []string {
	if a.all {
		return nil
	}
	return slices.Sorted(maps.Keys(a.paths))
}

// Programs converts the commands in Config.Allow to the value for worker.Config.Programs, so that
// the worker receives no tasks with other commands.
func Programs(allow []string) ([]string, error) {
	a, err := newAllowlist(allow)
	return a.names(), err
}

// checkProgramName rejects a name that is invalid on every machine.
func checkProgramName(name string) error {
	switch {
	case name == "":
		return errors.New("program name is empty")
	case strings.ContainsRune(name, 0):
		return fmt.Errorf("program %.64q: holds a NUL byte", name)
	case !filepath.IsAbs(name) && strings.ContainsAny(name, pathSeparators):
		return fmt.Errorf("program %.64q: want a name or an absolute path, not a relative one", name)
	}
	return nil
}

// resolveProgram returns the absolute path of a program, and an error if its file is missing or
// unsafe to run.
func resolveProgram(name string) (string, error) {
	if err := checkProgramName(name); err != nil {
		return "", err
	}
	path := withExtension(name)
	if !filepath.IsAbs(name) {
		found, err := exec.LookPath(name)
		if err != nil {
			return "", fmt.Errorf("program %.64q: %w", name, errors.Unwrap(err))
		}
		path = found
		if !filepath.IsAbs(path) {
			return "", fmt.Errorf("program %.64q: found at %s, which is a relative path", name, path)
		}
	}
	return path, checkProgramFile(name, path)
}

// checkProgramFile returns an error unless path is an executable regular file that is not
// world-writable.
func checkProgramFile(name, path string) error {
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return fmt.Errorf("program %.64q: %w", name, errors.Unwrap(err))
	case info.IsDir():
		return fmt.Errorf("program %.64q: %s is a directory", name, path)
	case !info.Mode().IsRegular():
		return fmt.Errorf("program %.64q: %s is not a regular file", name, path)
	case hasFileModes && info.Mode()&0o111 == 0:
		return fmt.Errorf("program %.64q: %s is not executable", name, path)
	case hasFileModes && info.Mode()&0o002 != 0:
		return fmt.Errorf("program %.64q: %s is writable by everybody", name, path)
	}
	return nil
}
