package exit

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

// The exit codes. The table in docs/reference/errors.md is generated from their comments.
const (
	// Success. With `--wait`, `--follow`, `task wait`, `task result` and `batch wait`: every task
	// SUCCEEDED.
	OK = 0
	// Any other error. For `cluster health` and `doctor`: a problem was found.
	Error = 1
	// Invalid usage or configuration. The message names each flag or field.
	Usage = 2
	// A task that the command waited for is DEAD.
	Dead = 3
	// A task that the command waited for is CANCELLED.
	Cancelled = 4
	// The task, queue, worker or other object was not found.
	NotFound = 5
	// The current state does not allow the operation, or the token does not have permission.
	Conflict = 6
	// The cluster has no leader, or no master is reachable.
	NoLeader = 7
	// The command timed out, or a backup store stayed unavailable. A change may still have taken effect.
	Deadline = 8
	// A data directory, disk or backup is unusable or corrupted.
	Data = 10
	// The process cannot listen or start because of an address, a permission or a system limit.
	Bind = 12
	// The master does not belong to this cluster, or no longer does; its version is too old; or it
	// lacks the cluster key.
	Identity = 13
	// Authentication failed: the client has no valid token or cluster key for this cluster.
	NotTrusted = 14
	// A setting is wrong, so a restart cannot help. This code replaces 2 if `TASKRAFT_SUPERVISED`
	// is set.
	WrongSetting = 78
	// A worker with `--exit-when-done` has finished its work. This code replaces 0 if
	// `TASKRAFT_SUPERVISED` is set.
	WorkDone = 79
	// The command was interrupted by a signal.
	Interrupted = 130
)

// Worse returns the more severe of two exit codes. From least to most severe, they are OK,
// Cancelled, Dead, any other error, and Deadline, which alone says that a change may have taken effect.
func Worse(a, b int) int {
	rank := func(code int) int {
		switch code {
		case OK:
			return 0
		case Cancelled:
			return 1
		case Dead:
			return 2
		case Deadline:
			return 4
		}
		return 3
	}
	if rank(b) > rank(a) {
		return b
	}
	return a
}

// Failure is an error with its exit code and a hint, in the form that app/hints.go describes.
type Failure struct {
	Code int
	Err  error
	Try  string
}

func (f *Failure) Error() string { return f.Err.Error() }
func (f *Failure) Unwrap() error { return f.Err }

// With returns an error with an exit code and a hint, which may be empty.
func With(code int, hint, format string, args ...any) error {
	return &Failure{Code: code, Err: fmt.Errorf(format, args...), Try: hint}
}

// Silent is an error that only sets the exit code, for a command that has already printed
// everything.
type Silent int

func (s Silent) Error() string { return fmt.Sprintf("exit code %d", int(s)) }

// UsageError lists all problems with a command's flags, settings and arguments.
type UsageError struct{ Problems []settings.Problem }

func (u *UsageError) Error() string {
	lines := make([]string, len(u.Problems))
	for i, p := range u.Problems {
		lines[i] = p.String()
	}
	return strings.Join(lines, "\n")
}

// BadArguments returns a usage error with advice.
func BadArguments(problem, advice string) error {
	return &UsageError{[]settings.Problem{{Where: "arguments", Problem: problem, Do: advice}}}
}

// WithDefaultHint adds a hint to err if it has the given exit code and no hint yet. It returns
// other errors unchanged.
func WithDefaultHint(err error, code int, hint string) error {
	f := Classify(err)
	if f.Code == code && f.Try == "" {
		return &Failure{code, f.Err, hint}
	}
	return err
}

// Classify returns the exit code and the hint for any error.
func Classify(err error) *Failure {
	if f, ok := errors.AsType[*Failure](err); ok {
		return f
	}
	if f, ok := errors.AsType[*fault.Error](err); ok {
		return &Failure{Code: faultCode(f.Kind), Err: err}
	}
	if f := ClassifyClientError(err); f != nil {
		return f
	}
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return &Failure{Code: Deadline, Err: err, Try: "retry with a longer --call-timeout"}
	case errors.Is(err, context.Canceled):
		return &Failure{Code: Interrupted, Err: errors.New("interrupted")}
	}
	return &Failure{Code: Error, Err: err}
}

func faultCode(k fault.Kind) int {
	switch k {
	case fault.Config:
		return Usage
	case fault.Disk:
		return Data
	case fault.Bind:
		return Bind
	case fault.Identity:
		return Identity
	case fault.NoLeader:
		return NoLeader
	}
	return Error
}
