package exit

import (
	"errors"
	"slices"

	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

// SupervisedVariable is set by a supervisor that needs the exit status to tell whether a restart
// can help. Usage does not tell that, because it is also the status after a Go panic, and after a
// missing file that has not been mounted yet.
const SupervisedVariable = "TASKRAFT_SUPERVISED"

// PreventsRestart reports whether a supervisor should leave a process down. The systemd units list the same statuses.
func PreventsRestart(status int) bool {
	return status == WrongSetting || status == Identity || status == WorkDone
}

// SupervisedStatus returns the exit status of a supervised process that fails with err. code is the
// status that it would have without a supervisor.
func SupervisedStatus(err error, code int) int {
	if errors.Is(err, fault.ErrUnreachable) && code == Identity { // a joining master's DNS name or route may appear later
		return NoLeader
	}
	if f, ok := errors.AsType[*fault.Error](err); ok && f.Kind == fault.Config {
		return WrongSetting
	}
	// A restart can help if any of the problems is transient, because that one may have caused the
	// others. For example, a configuration file that is not mounted yet also leaves settings
	// missing.
	transient := func(p settings.Problem) bool { return p.Transient }
	if u, ok := errors.AsType[*UsageError](err); ok && !slices.ContainsFunc(u.Problems, transient) {
		return WrongSetting
	}
	return code
}
