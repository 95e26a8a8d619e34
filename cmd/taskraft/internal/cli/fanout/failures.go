package fanout

import (
	"context"
	"fmt"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
)

// maxHintedErrors is how many errors are printed with their hints. Further hints would repeat those,
// and checking a hint's command takes much longer than a call.
const maxHintedErrors = 10

// Failures prints the errors of a command that continues with its next argument after an error.
type Failures struct {
	App      *app.App
	ArgCount int
	Noun     string // precedes the argument in a message, as in "task 7: …"; empty if errors name it
	code     int
	count    int
}

// Add prints the error for an argument, if err is not nil, and returns nil. If the command has only
// one argument or ctx is done, Add returns err instead.
func (f *Failures) Add(ctx context.Context, arg any, err error) error {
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
	f.code = exit.Worse(f.code, f.App.ReportForArg(fmt.Sprint(arg), err))
	return nil
}

// Result returns the error with which the command ends: err, or else the most severe exit code of
// the printed errors, or nil.
func (f *Failures) Result(err error) error {
	if err != nil || f.code == exit.OK {
		return err
	}
	return exit.Silent(f.code)
}
