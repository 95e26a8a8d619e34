package workercmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/command/stepport"
)

// StepCommand returns `taskraft step`.
func StepCommand(a *app.App) *cobra.Command {
	var noOutput bool
	const example = "taskraft step pay -- ./pay.sh 17"
	return a.Command(app.Spec{
		Use: "step NAME -- COMMAND…", Short: "Run a command as a durable step, from inside a task",
		Long: `Run a command as a durable workflow step. Call this from a script that is running as a task.
If the worker crashes, or the script fails and the task is retried, a step that has already
succeeded is not run again. Its saved standard output is printed instead.

The command receives ` + stepport.KeyVariable + `, which is the same in every attempt. Pass it to external systems as an idempotency key,
because the worker can crash after the command succeeds but before the step is recorded.

Up to 12 MB of output is saved. If the command
writes more, the step fails in later attempts instead of silently losing output.
Use --no-output if you do not need the output.`,
		Example: "  receipt=$(taskraft step pay -- ./pay.sh 17) || exit\n  taskraft step ship -- ./ship.sh \"$receipt\"",
		Args: func(cmd *cobra.Command, args []string) []settings.Problem {
			switch {
			case len(args) == 0 || cmd.ArgsLenAtDash() == 0:
				return app.MissingArg("NAME", example)
			case len(args) == 1:
				return app.MissingArg("COMMAND", example)
			case cmd.ArgsLenAtDash() != 1:
				return []settings.Problem{{Where: "arguments", Problem: "no -- between the step's name and the command", Got: fmt.Sprintf("%q", args), Want: "NAME -- COMMAND…", Do: "for example " + example}}
			}
			return nil
		},
		Rows: settings.Table{{Flag: "no-output", Value: settings.Switch(&noOutput), Doc: "do not save the command's output; later attempts print nothing"}},
		Run:  func(_ context.Context, args []string) error { return runStep(a, args[0], args[1:], noOutput) },
	})
}

// runStep runs argv as a step of the task that this process belongs to. If the step has already
// succeeded, runStep prints its saved output instead.
func runStep(a *app.App, name string, argv []string, noOutput bool) error {
	socket := os.Getenv(stepport.SocketVariable)
	if socket == "" {
		return exit.With(exit.Usage, "taskraft submit -- sh script.sh", "not running inside a task, or the worker does not support steps")
	}
	call, err := stepport.Begin(socket, name)
	if err != nil {
		return err
	}
	defer call.Close()
	if saved := call.Left; saved != nil {
		if saved.Dropped > 0 {
			return exit.With(exit.Data, "use --no-output if the output is not needed", "step %s already ran, and its output of %d bytes was too large to save", name, saved.Dropped)
		}
		_, err := a.Out.Write(saved.Output)
		return err
	}
	// Catch the stop signals and keep running. The command receives the same signals, and may still
	// finish its work.
	signal.Notify(make(chan os.Signal, 1), app.StopSignals...)
	out := &outputRecorder{to: a.Out, maxBytes: call.MaxOutput}
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Stdin = a.In
	cmd.Stdout = out
	cmd.Stderr = a.Err
	cmd.Env = append(os.Environ(), stepport.KeyVariable+"="+call.Key)
	if err := cmd.Run(); err != nil {
		if exitErr, ok := errors.AsType[*exec.ExitError](err); ok && exitErr.ExitCode() > 0 {
			return exit.Silent(exitErr.ExitCode())
		}
		return fmt.Errorf("run %s: %w", argv[0], err)
	}
	saved := out.result()
	if noOutput {
		saved = stepport.Left{}
	}
	if saved.Dropped > 0 {
		a.Warn("step %s: its output of %d bytes is too large to save, so the step would fail in a later attempt: use --no-output if the output is not needed", name, saved.Dropped)
	}
	return call.Record(saved)
}

// outputRecorder forwards a command's output. It also keeps a copy to save as the result of a
// workflow step, unless the output exceeds maxBytes.
type outputRecorder struct {
	to                   io.Writer
	buf                  []byte
	totalBytes, maxBytes int64
}

func (r *outputRecorder) Write(b []byte) (int, error) {
	r.totalBytes += int64(len(b))
	if r.totalBytes <= r.maxBytes {
		r.buf = append(r.buf, b...)
	}
	return r.to.Write(b)
}

// result returns the complete output, or only its size if it was too large to keep.
func (r *outputRecorder) result() stepport.Left {
	if r.totalBytes > r.maxBytes {
		return stepport.Left{Dropped: r.totalBytes}
	}
	return stepport.Left{Output: r.buf}
}
