package workercmd

import (
	"context"
	"os"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/internal/command/stepport"
)

// InputsCommand returns `taskraft inputs`.
func InputsCommand(a *app.App) *cobra.Command {
	return a.Command(app.Spec{
		Use: "inputs", Short: "Print the results of earlier tasks, from inside a task",
		Long: `Print the tasks that came before the running task: its dependencies, the task whose callback
it is, or the tasks of the batch whose callback it is. Call this from a script that is running as
a task. It needs no token.

Each line is a JSON object with id, state, queue, kind, payload, result, error and reason. A payload
or result that is not JSON is given as a string, or in payload_base64 or result_base64 if it is binary.`,
		Example: "  taskraft inputs | jq -r .result.stdout",
		Run: func(context.Context, []string) error {
			socket := os.Getenv(stepport.SocketVariable)
			if socket == "" {
				return exit.With(exit.Usage, "taskraft submit --after 17 -- sh script.sh", "not running inside a task, or the worker does not support steps")
			}
			return stepport.CopyInputs(a.Out, socket)
		},
	})
}
