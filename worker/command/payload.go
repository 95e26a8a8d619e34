package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/internal/command/cmdpayload"
	"github.com/taskraft/taskraft/worker"
)

type payload = cmdpayload.Payload

var errNoDirectory = errors.New("no such directory on this worker")

// parsePayload parses a payload, and checks that this worker has its directory and allows its
// environment variables.
func (r *runner) parsePayload(data []byte) (*payload, error) {
	p, err := cmdpayload.Parse(data)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(r.checkVariables(p.Env), r.checkFiles(p), checkDirectory(p.Dir)); err != nil {
		return nil, worker.Elsewhere(fmt.Errorf("command payload: %w", err))
	}
	return p, nil
}

// checkVariables prevents a task from bypassing the allowlist with variables that select code. The
// dynamic loader's variables would also affect the stub that sets up a sandbox, another user or
// limits.
func (r *runner) checkVariables(env cmdpayload.Env) error {
	restricts := r.sandbox != nil || r.runAs != nil || r.limits != Limits{}
	for _, name := range slices.Sorted(maps.Keys(env)) {
		switch {
		case !cmdpayload.SelectsCode(name):
		case !r.allow.all:
			return fmt.Errorf("env: %.64q: not allowed: it changes which code runs, and this worker allows only some commands", name)
		case restricts && name != "PATH":
			return fmt.Errorf("env: %.64q: not allowed on a worker with a sandbox, another user or limits: set it in a script", name)
		}
	}
	return nil
}

func checkDirectory(dir string) error {
	if dir == "" {
		return nil
	}
	switch info, err := os.Stat(dir); {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("dir: %w: %s", errNoDirectory, dir)
	case err != nil:
		return fmt.Errorf("dir: %w", err)
	case !info.IsDir():
		return fmt.Errorf("dir: %.64q: not a directory", dir)
	}
	return nil
}

// findProgram returns the absolute path of a task's program. If the task sets PATH, that replaces
// the worker's PATH for the search. For a program that is one of the task's files, it returns a
// path relative to the working directory.
func (r *runner) findProgram(ctx context.Context, p *payload) (string, error) {
	name := p.Argv[0]
	if p.TransfersProgram() {
		if !r.allow.all {
			return "", worker.CannotRun(fmt.Errorf("program %.64q is a transferred file, and this worker allows only some commands", name))
		}
		return name, nil
	}
	list, hasPath := p.Env["PATH"]
	if !hasPath || strings.ContainsAny(name, pathSeparators) {
		return r.allow.lookup(ctx, name)
	}
	for _, dir := range filepath.SplitList(list) {
		if !filepath.IsAbs(dir) {
			dir = filepath.Join(p.Dir, dir)
		}
		if path := filepath.Join(dir, name); filepath.IsAbs(path) {
			if path, err := exec.LookPath(path); err == nil {
				return r.allow.lookup(ctx, path)
			}
		}
	}
	return "", worker.Permanent(worker.Elsewhere(fmt.Errorf("program %.64q is not in the task's PATH on this worker", name)))
}
