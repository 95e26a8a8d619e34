package exit

import (
	"errors"
	"slices"

	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

// SupervisedVariable is set by a supervisor, which needs to know from the exit status whether a restart can help.
// Usage does not tell: it is also the status of a crash in Go, and of a file that is not mounted yet.
const SupervisedVariable = "TASKRAFT_SUPERVISED"

// PreventsRestart reports whether a supervisor should leave a process down. The systemd units list the same statuses.
func PreventsRestart(status int) bool {
	return status == WrongSetting || status == Identity || status == WorkDone
}

// SupervisedStatus returns the status with which a supervised process exits after err, whose usual status is code.
func SupervisedStatus(err error, code int) int {
	if errors.Is(err, fault.ErrUnreachable) && code == Identity { // a joining master's name or route may come later
		return NoLeader
	}
	if f, ok := errors.AsType[*fault.Error](err); ok && f.Kind == fault.Config {
		return WrongSetting
	}
	// One transient problem can cause the others, as a missing configuration file does.
	transient := func(p settings.Problem) bool { return p.Transient }
	if u, ok := errors.AsType[*UsageError](err); ok && !slices.ContainsFunc(u.Problems, transient) {
		return WrongSetting
	}
	return code
}
