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
	// never: these arguments start nowhere.
	never = []error{syscall.E2BIG, syscall.EINVAL, syscall.ENAMETOOLONG}
	// notHere: the program, or its interpreter, is missing or broken on this machine.
	notHere = []error{
		syscall.ENOENT, syscall.EACCES, syscall.EPERM, syscall.ENOEXEC, syscall.ENOTDIR, syscall.ELOOP,
	}
	// unwell: this machine, or the control group of the worker, has too little of something.
	unwell = []error{
		syscall.EAGAIN, syscall.ENOMEM, syscall.EMFILE, syscall.ENFILE, syscall.ENOSPC, syscall.EDQUOT, syscall.EIO,
		syscall.EBADF, // the child has moved a descriptor beyond its limit
	}
)

const (
	// freeUnwell is how often in a row the masters take a task back from unwell workers before that uses an attempt.
	freeUnwell = 5
	// freeRetries is how often a task with attempts left is handed on before that uses one.
	freeRetries = 3
	// directoryRetries is how often a task waits for a worker that has its TMPDIR, which takes about half a minute.
	directoryRetries = 7
)

// startError marks the error of a program's start with what it means.
func startError(t *worker.Task, p *payload, err error) error {
	err = fmt.Errorf("start %s: %w", p.Argv[0], err)
	switch {
	case p.Dir != "" && !mayEnter(p.Dir):
		return handOn(t, fmt.Errorf("%w (is it dir, %s?)", err, p.Dir)) // no fault of the program
	case errors.Is(err, syscall.ETXTBSY): // its file is being written
		return fmt.Errorf("%w (%w)", err, worker.Snooze(time.Second))
	case isAny(err, never):
		return worker.Permanent(err)
	case isAny(err, notHere):
		return untilChanged(p.Argv[0], err)
	}
	return handOn(t, err)
}

// handOn marks an error that has kept a command from starting on this worker, so that another worker gets the task. The
// task runs out of attempts only if no other worker is left.
func handOn(t *worker.Task, err error) error {
	last := t.MaxAttempts > 0 && t.Failures+1 >= t.MaxAttempts
	uncounted := t.Attempt - 1 - t.Failures
	switch {
	case isAny(err, unwell) && (!last || uncounted < freeUnwell):
		return worker.Unwell(err)
	case last:
		return worker.Permanent(worker.Elsewhere(err))
	case uncounted < freeRetries: // Permanent would cost the retries of a task that has only this worker
		return worker.Elsewhere(fmt.Errorf("%w (%w)", err, worker.Snooze(time.Second)))
	}
	return worker.Elsewhere(err)
}

// awaitDirectory hands a task on after a pause that doubles, because the workers that have their TMPDIR may be restarting.
func awaitDirectory(t *worker.Task, err error) error {
	pause := time.Second / 8 << (t.Attempt - t.Failures)
	return worker.Elsewhere(fmt.Errorf("%w (%w)", err, worker.Snooze(pause)))
}

// explainStart is startError with the causes that follow from a task's files and from the sandbox.
func (r *runner) explainStart(t *worker.Task, p *payload, where place, err error) error {
	name := p.Argv[0]
	denied := errors.Is(err, fs.ErrPermission)
	switch {
	case p.TransfersProgram() && isAny(err, notHere): // the next task may bring another file of this name
		return handOn(t, fmt.Errorf("start %s: %s", name, cmp.Or(transferredFault(where.work, name), err.Error())))
	case denied && r.as != nil && p.Dir != "": // the program may be good: the task chose the directory
		return handOn(t, fmt.Errorf("start %s: %w (does %s have access to dir, %s?)", name, err, r.as.name, p.Dir))
	case denied && r.confined != nil && (p.Dir == "" || mayEnter(p.Dir)):
		return untilChanged(name, fmt.Errorf("start %s: %w (use --allow-read to let sandboxed commands read it and the interpreter in its first line)", name, err))
	}
	return startError(t, p, err)
}

func isAny(err error, of []error) bool {
	for _, e := range of {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}
