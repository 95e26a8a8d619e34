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

// configureIsolation sets up the user, the sandbox and the cgroups that commands run with.
func (r *runner) configureIsolation(cfg *Config) error {
	var err error
	if r.runAs, err = lookupAccount(cfg.RunAs); err != nil {
		return err
	}
	if cfg.Confine {
		if r.sandbox, err = newSandbox(cfg.AllowRead, cfg.AllowWrite); err != nil {
			return err
		}
		home, _ := os.UserHomeDir() // the worker may have no home directory
		if r.runAs != nil {
			home = r.runAs.home
		}
		r.homeUnreadable = home == "" || !isWithin(home, slices.Concat(cfg.AllowRead, cfg.AllowWrite))
	}
	if !cfg.ControlGroup {
		return nil
	}
	err = registry.enableCgroups(cfg.Limits)
	if err != nil && cfg.Limits.Processes > 0 {
		return fmt.Errorf("process limit: %w", err)
	}
	r.useCgroups = registry.hasCgroups()
	if err != nil && r.useCgroups {
		r.log.Warn("the memory limit applies to each process, not to a command and its children together", "err", err)
	} else if err != nil {
		r.log.Warn("commands run without their own cgroups: this worker is not allowed to create cgroups", "err", err)
	}
	return nil
}

// probeHost checks that this host can start commands as configured. It disables optional features
// that the host forbids, with a warning.
func (r *runner) probeHost() error {
	if !r.isolatesCommands() && !r.useCgroups && r.limits == (Limits{}) {
		return nil
	}
	failure := r.probeNamespaces()
	if failure != nil && r.useCgroups && r.limits.Processes == 0 { // a container may forbid starting a process in a cgroup
		r.useCgroups = false
		cgroupErr := failure
		failure = r.probeNamespaces()
		if failure == nil {
			r.log.Warn("commands run without their own cgroups: a process cannot be started in one", "err", cgroupErr)
		}
	}
	if failure != nil {
		return fmt.Errorf("commands cannot be started with this configuration: %w", failure)
	}
	if r.sandbox != nil {
		r.sandbox.warnAboutGaps(r.log, r.runAs != nil)
	}
	return nil
}

// probeNamespaces checks that a command can be started with its own namespaces. If not, it disables
// namespaces and checks again.
func (r *runner) probeNamespaces() error {
	if r.sandbox == nil {
		return r.probeStart()
	}
	r.sandbox.namespaceErr = nil
	r.sandbox.namespaceErr = r.probeStart()
	if r.sandbox.namespaceErr == nil {
		return nil
	}
	return r.probeStart()
}

// probeStart goes through all steps of starting a command, but for a program that does not exist.
// Any other error than the missing program would occur for every task.
func (r *runner) probeStart() error {
	runID := registry.register()
	defer registry.unregister(runID)
	ws, err := r.newWorkspace(context.Background(), runID, new(payload))
	if err != nil {
		return err
	}
	missing := filepath.Join(string(filepath.Separator), "taskraft-"+runID)
	cmd := &exec.Cmd{Path: missing, Args: []string{missing}, Dir: ws.dir, Env: []string{}}
	awaitExec, err := r.startCommand(cmd, ws)
	if err == nil {
		err = awaitExec()
		_ = cmd.Wait() // awaitExec has already returned the reason
	}
	if isProgramMissing(err, missing) {
		err = nil
	}
	return errors.Join(err, ws.close())
}

// checkConfinement validates the settings for the sandbox, the user and cgroups. The error lists
// all problems.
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
