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

// What the errors of a program's start mean for its task.
var (
	// permanentStartErrors: these arguments start nowhere.
	permanentStartErrors = []error{syscall.E2BIG, syscall.EINVAL, syscall.ENAMETOOLONG}
	// cannotRunStartErrors: the program, or its interpreter, is missing or broken on this machine.
	cannotRunStartErrors = []error{
		syscall.ENOENT, syscall.EACCES, syscall.EPERM, syscall.ENOEXEC, syscall.ENOTDIR, syscall.ELOOP,
	}
	// unwellStartErrors: this machine, or the control group of the worker, has too little of something.
	unwellStartErrors = []error{
		syscall.EAGAIN, syscall.ENOMEM, syscall.EMFILE, syscall.ENFILE, syscall.ENOSPC, syscall.EDQUOT, syscall.EIO,
		syscall.EBADF, // the child has moved a descriptor beyond its limit
	}
)

const (
	// maxUncountedUnwell is how often in a row the masters take a task back from unwell workers before that uses an attempt.
	maxUncountedUnwell = 5
	// maxUncountedRetries is how often a task with attempts left is handed on before that uses one.
	maxUncountedRetries = 3
	// maxDirectoryRetries is how often a task waits for a worker that has its TMPDIR, which takes about half a minute.
	maxDirectoryRetries = 7
)

// classifyStartError marks the error of a program's start with what it means.
func classifyStartError(t *worker.Task, p *payload, err error) error {
	err = fmt.Errorf("start %s: %w", p.Argv[0], err)
	switch {
	case p.Dir != "" && !canEnterDir(p.Dir):
		return deferToOtherWorker(t, fmt.Errorf("%w (is it dir, %s?)", err, p.Dir)) // no fault of the program
	case errors.Is(err, syscall.ETXTBSY): // its file is being written
		return fmt.Errorf("%w (%w)", err, worker.Snooze(time.Second))
	case isAny(err, permanentStartErrors):
		return worker.Permanent(err)
	case isAny(err, cannotRunStartErrors):
		return cannotRunUntilChanged(p.Argv[0], err)
	}
	return deferToOtherWorker(t, err)
}

// deferToOtherWorker marks an error that has kept a command from starting on this worker, so that another worker gets the task. The
// task runs out of attempts only if no other worker is left.
func deferToOtherWorker(t *worker.Task, err error) error {
	last := t.MaxAttempts > 0 && t.Failures+1 >= t.MaxAttempts
	uncounted := t.Attempt - 1 - t.Failures
	switch {
	case isAny(err, unwellStartErrors) && (!last || uncounted < maxUncountedUnwell):
		return worker.Unwell(err)
	case last:
		return worker.Permanent(worker.Elsewhere(err))
	case uncounted < maxUncountedRetries: // Permanent would cost the retries of a task that has only this worker
		return worker.Elsewhere(fmt.Errorf("%w (%w)", err, worker.Snooze(time.Second)))
	}
	return worker.Elsewhere(err)
}

// retryForMissingTempDir hands a task on after a pause that doubles, because the workers that have their TMPDIR may be restarting.
func retryForMissingTempDir(t *worker.Task, err error) error {
	delay := time.Second / 8 << (t.Attempt - t.Failures)
	return worker.Elsewhere(fmt.Errorf("%w (%w)", err, worker.Snooze(delay)))
}

// explainStartError is classifyStartError with the causes that follow from a task's files and from the sandbox.
func (r *runner) explainStartError(t *worker.Task, p *payload, ws workspace, err error) error {
	name := p.Argv[0]
	denied := errors.Is(err, fs.ErrPermission)
	switch {
	case p.TransfersProgram() && isAny(err, cannotRunStartErrors): // the next task may bring another file of this name
		return deferToOtherWorker(t, fmt.Errorf("start %s: %s", name, cmp.Or(diagnoseTransferredScript(ws.work, name), err.Error())))
	case denied && r.runAs != nil && p.Dir != "": // the program may be good: the task chose the directory
		return deferToOtherWorker(t, fmt.Errorf("start %s: %w (does %s have access to dir, %s?)", name, err, r.runAs.name, p.Dir))
	case denied && r.sandbox != nil && (p.Dir == "" || canEnterDir(p.Dir)):
		return cannotRunUntilChanged(name, fmt.Errorf("start %s: %w (use --allow-read to let sandboxed commands read it and the interpreter in its first line)", name, err))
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
