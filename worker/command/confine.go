package command

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
)

// restrict prepares what programs may do and as whom.
func (r *runner) restrict(cfg *Config) error {
	var err error
	if r.as, err = findAccount(cfg.RunAs); err != nil {
		return err
	}
	if cfg.Confine {
		if r.confined, err = newConfinement(cfg.AllowRead, cfg.AllowWrite); err != nil {
			return err
		}
		home, _ := os.UserHomeDir() // a worker may have none
		if r.as != nil {
			home = r.as.home
		}
		r.homeless = home == "" || !within(home, slices.Concat(cfg.AllowRead, cfg.AllowWrite))
	}
	if !cfg.ControlGroup {
		return nil
	}
	err = ours.grouped(cfg.Limits)
	if err != nil && cfg.Limits.Processes > 0 {
		return fmt.Errorf("process limit: %w", err)
	}
	r.grouped = ours.hasGroups()
	if err != nil && r.grouped {
		r.log.Warn("the memory limit applies to each process, not to a command and its children together", "err", err)
	} else if err != nil {
		r.log.Warn("commands run without their own cgroups: this worker is not allowed to create cgroups", "err", err)
	}
	return nil
}

// try finds out what this host allows, gives up what commands can do without, and warns of it.
func (r *runner) try() error {
	if !r.alone() && !r.grouped && r.limits == (Limits{}) {
		return nil
	}
	failure := r.tryIsolation()
	if failure != nil && r.grouped && r.limits.Processes == 0 { // containers may forbid what it takes
		r.grouped = false
		inGroup := failure
		if failure = r.tryIsolation(); failure == nil {
			r.log.Warn("commands run without their own cgroups: a process cannot be started in one", "err", inGroup)
		}
	}
	if failure != nil {
		return fmt.Errorf("commands cannot be started with this configuration: %w", failure)
	}
	if r.confined != nil {
		r.confined.warn(r.log, r.as != nil)
	}
	return nil
}

// tryIsolation starts a program with its own namespaces, and if that fails without them.
func (r *runner) tryIsolation() error {
	if r.confined == nil {
		return r.tryStart()
	}
	r.confined.notIsolated = nil
	if r.confined.notIsolated = r.tryStart(); r.confined.notIsolated == nil {
		return nil
	}
	return r.tryStart()
}

// tryStart starts a program that does not exist, as it would one that does: what fails now would fail
// for every task.
func (r *runner) tryStart() error {
	mark := ours.begin()
	defer ours.end(mark)
	p, err := r.newPlace(context.Background(), mark, new(payload))
	if err != nil {
		return err
	}
	missing := filepath.Join(string(filepath.Separator), "taskraft-"+mark)
	cmd := &exec.Cmd{Path: missing, Args: []string{missing}, Dir: p.dir, Env: []string{}}
	settle, err := r.begin(cmd, p)
	if err == nil {
		err = settle()
		_ = cmd.Wait() // settle has the reason
	}
	if isMissing(err, missing) {
		err = nil
	}
	return errors.Join(err, p.close())
}

// checkConfinement returns all that is wrong with what programs may do and as whom.
func (c *Config) checkConfinement() error {
	var errs []error
	if !c.Confine && len(c.AllowRead)+len(c.AllowWrite) > 0 {
		errs = append(errs, errors.New("AllowRead and AllowWrite require Confine"))
	}
	for _, paths := range [][]string{c.AllowRead, c.AllowWrite} {
		for _, path := range paths {
			if !filepath.IsAbs(path) {
				errs = append(errs, fmt.Errorf("allowed path %.64q: want an absolute path", path))
			} else if _, err := os.Stat(path); err != nil {
				errs = append(errs, fmt.Errorf("allowed path %.64q: %w", path, errors.Unwrap(err)))
			}
		}
	}
	if c.Limits.Processes > 0 && !c.ControlGroup {
		errs = append(errs, errors.New("a process limit requires cgroups"))
	}
	if !canConfine && (c.Confine || c.RunAs != "" || c.ControlGroup) {
		errs = append(errs, errors.New("sandboxing, running as another user and cgroups are supported on Linux only"))
	}
	return errors.Join(errs...)
}
