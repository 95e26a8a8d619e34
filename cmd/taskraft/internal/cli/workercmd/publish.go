package workercmd

import (
	"context"
	"encoding/json"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/command/stepport"
)

// PublishCommand returns `taskraft publish`.
func PublishCommand(a *app.App) *cobra.Command {
	const example = "taskraft publish status shipped"
	return a.Command(app.Spec{
		Use: "publish NAME VALUE", Short: "Publish a value, from inside a task",
		Long: `Publish a value that callers can read with taskraft task value, also after the task has
finished. Call this from a script that is running as a task. It needs no token. A VALUE that is
not JSON is published as a JSON string.`,
		Example: "  " + example + "\n  taskraft publish parcel '{\"carrier\": \"post\", \"number\": 17}'\n  taskraft publish -- balance -1",
		Args: func(_ *cobra.Command, args []string) []settings.Problem {
			switch {
			case len(args) < 2:
				return app.MissingArg("NAME and VALUE", example)
			case len(args) > 2:
				return []settings.Problem{{Where: "arguments", Problem: "too many", Got: fmt.Sprintf("%q", args), Want: "NAME VALUE", Do: "put the value in quotes"}}
			}
			return nil
		},
		Run: func(_ context.Context, args []string) error {
			socket := os.Getenv(stepport.SocketVariable)
			if socket == "" {
				return exit.With(exit.Usage, "taskraft submit -- sh script.sh", "not running inside a task, or the worker does not support steps")
			}
			given := app.JSONOrText(args[1])
			if args[1] == "" { // VALUE is required, so an empty argument is an empty string and not a missing value
				given = ""
			}
			value, err := json.Marshal(given)
			if err != nil {
				return err
			}
			return stepport.Publish(socket, stepport.Value{Name: args[0], JSON: value, StepKey: os.Getenv(stepport.KeyVariable)})
		},
	})
}
