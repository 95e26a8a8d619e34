package command

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"syscall"
	"time"

	"github.com/taskraft/taskraft/worker"
)

// Errors from starting a command, grouped by their consequence for the task.
var (
	// permanentStartErrors mean that the command cannot start on any machine with these arguments.
	permanentStartErrors = []error{syscall.E2BIG, syscall.EINVAL, syscall.ENAMETOOLONG}
	// cannotRunStartErrors mean that the program or its interpreter is missing or broken on this
	// machine.
	cannotRunStartErrors = []error{
		syscall.ENOENT, syscall.EACCES, syscall.EPERM, syscall.ENOEXEC, syscall.ENOTDIR, syscall.ELOOP,
	}
	// unwellStartErrors mean that this machine, or the worker's cgroup, is short of a resource.
	unwellStartErrors = []error{
		syscall.EAGAIN, syscall.ENOMEM, syscall.EMFILE, syscall.ENFILE, syscall.ENOSPC, syscall.EDQUOT, syscall.EIO,
		// Starting a process fails with EBADF if the forked child has to move a descriptor above
		// its limit on open files.
		syscall.EBADF,
	}
)

const (
	// maxUncountedUnwell is how many times in a row the masters let a task be released with
	// worker.Unwell for free. The next such release uses one of the task's attempts.
	maxUncountedUnwell = 5
	// maxUncountedRetries is how many times a task whose command cannot start is passed to another
	// worker for free. Each further failure to start uses one of the task's attempts.
	maxUncountedRetries = 3
	// maxDirectoryRetries is how often a task is postponed because a worker's TMPDIR is missing.
	// The delays add up to about half a minute.
	maxDirectoryRetries = 7
)

// classifyStartError wraps an error from starting a command, so that the worker treats the task
// accordingly.
func classifyStartError(t *worker.Task, p *payload, err error) error {
	err = fmt.Errorf("start %s: %w", p.Argv[0], err)
	switch {
	case p.Dir != "" && !canEnterDir(p.Dir):
		return deferToOtherWorker(t, fmt.Errorf("%w (is it dir, %s?)", err, p.Dir)) // not the program's fault
	case errors.Is(err, syscall.ETXTBSY): // the program's file is being written
		return fmt.Errorf("%w (%w)", err, worker.Snooze(time.Second))
	case isAny(err, permanentStartErrors):
		return worker.Permanent(err)
	case isAny(err, cannotRunStartErrors):
		return cannotRunUntilProgramChanges(p.Argv[0], err)
	}
	return deferToOtherWorker(t, err)
}

// deferToOtherWorker wraps an error that prevented a command from starting on this worker, so that
// another worker gets the task. The task runs out of attempts only if no other worker remains.
func deferToOtherWorker(t *worker.Task, err error) error {
	last := t.MaxAttempts > 0 && t.Failures+1 >= t.MaxAttempts
	uncounted := t.Attempt - 1 - t.Failures
	switch {
	case isAny(err, unwellStartErrors) && (!last || uncounted < maxUncountedUnwell):
		return worker.Unwell(err)
	case last:
		return worker.Permanent(worker.Elsewhere(err))
	// Snooze the task to move it without using an attempt. A Permanent error would move it too, but
	// a task that only this worker can run would then be DEAD without its retries.
	case uncounted < maxUncountedRetries:
		return worker.Elsewhere(fmt.Errorf("%w (%w)", err, worker.Snooze(time.Second)))
	}
	return worker.Elsewhere(err)
}

// retryForMissingTempDir passes a task to another worker after a delay that doubles each time. It
// waits because the workers whose TMPDIR exists may be restarting.
func retryForMissingTempDir(t *worker.Task, err error) error {
	delay := time.Second / 8 << (t.Attempt - t.Failures)
	return worker.Elsewhere(fmt.Errorf("%w (%w)", err, worker.Snooze(delay)))
}

// explainStartError is like classifyStartError, but also recognizes causes in the task's files, the
// user and the sandbox.
func (r *runner) explainStartError(t *worker.Task, p *payload, ws workspace, err error) error {
	name := p.Argv[0]
	denied := errors.Is(err, fs.ErrPermission)
	switch {
	case p.TransfersProgram() && isAny(err, cannotRunStartErrors): // not CannotRun, because the next task may bring another file of this name
		return deferToOtherWorker(t, fmt.Errorf("start %s: %s", name, cmp.Or(diagnoseTransferredScript(ws.work, name), err.Error())))
	case denied && r.runAs != nil && p.Dir != "": // the program may be fine, because the task chose the directory
		return deferToOtherWorker(t, fmt.Errorf("start %s: %w (does %s have access to dir, %s?)", name, err, r.runAs.name, p.Dir))
	case denied && r.sandbox != nil && (p.Dir == "" || canEnterDir(p.Dir)):
		return cannotRunUntilProgramChanges(name, fmt.Errorf("start %s: %w (use --allow-read to let sandboxed commands read it and the interpreter in its first line)", name, err))
	}
	return classifyStartError(t, p, err)
}

func isAny(err error, targets []error) bool {
	for _, e := range targets {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}
