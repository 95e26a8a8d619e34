package fanout

import (
	"context"
	"errors"
	"fmt"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
)

// maxHintedErrors is how many errors are printed with their hints. Further hints would repeat those,
// and checking a hint's command takes much longer than a call.
const maxHintedErrors = 10

// errNoLeader stops a command, whose further calls would each wait for a leader in vain.
var errNoLeader = errors.New("the cluster has no leader")

// Failures prints the errors of a command that continues with its next argument after an error.
type Failures struct {
	App      *app.App
	ArgCount int
	Noun     string // precedes the argument in a message, as in "task 7: …"; empty if errors name it
	code     int
	count    int // of errors
	reported int // the number of arguments with a result
}

// Add takes the result for an argument, and prints err if it is not nil. If the command has only one
// argument or ctx is done, Add returns err instead. If it returns an error, the command must stop.
func (f *Failures) Add(ctx context.Context, arg any, err error) error {
	f.reported++
	if err == nil || f.ArgCount == 1 || ctx.Err() != nil {
		return err
	}
	if f.Noun != "" {
		err = fmt.Errorf("%s %v: %w", f.Noun, arg, err)
	}
	f.count++
	if f.count > maxHintedErrors {
		classified := exit.Classify(err)
		err = &exit.Failure{Code: classified.Code, Err: classified.Err}
	}
	code := f.App.ReportForArg(fmt.Sprint(arg), err)
	f.code = exit.Worse(f.code, code)
	if code == exit.NoLeader {
		return errNoLeader
	}
	return nil
}

// Result returns the error with which the command ends: err, or else the most severe exit code of
// the printed errors, or nil.
func (f *Failures) Result(err error) error {
	isStopped := errors.Is(err, errNoLeader)
	if (err != nil && !isStopped) || f.code == exit.OK {
		return err
	}
	if isStopped && f.reported < f.ArgCount {
		f.App.Warn("stopped without a leader: %d of the %d arguments were not tried", f.ArgCount-f.reported, f.ArgCount)
	}
	return exit.Silent(f.code)
}
