package app

import (
	"errors"
	"fmt"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/security/redact"
)

// Report prints err with its hints, unless it is nil or an [exit.Silent], and returns the exit
// code.
func (a *App) Report(err error) int {
	if err == nil {
		return exit.OK
	}
	return a.ReportForArg(append(a.CommandLine().args, "")[0], err)
}

// ReportForArg is like Report, for an error that concerns one of several arguments.
func (a *App) ReportForArg(arg string, err error) int {
	if silent, ok := errors.AsType[exit.Silent](err); ok {
		return int(silent)
	}
	if u, ok := errors.AsType[*exit.UsageError](err); ok {
		a.reportUsage(u.Problems)
		return exit.Usage
	}
	f := exit.Classify(err)
	a.Info("taskraft: %s", redact.Text(fmt.Sprint(f.Err)))
	a.PrintHint(f.Try, arg)
	return f.Code
}

// IsSupervised reports whether a supervisor uses this process's exit status to decide whether to
// restart it.
func (a *App) IsSupervised() bool {
	var on bool
	err := settings.Switch(&on).Set([]string{a.Getenv(exit.SupervisedVariable)})
	return err == nil && on
}
