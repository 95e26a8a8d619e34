package taskcmd

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskarg"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

// sentSignal is the structured output of `task signal`.
type sentSignal struct {
	Task string `json:"id"` // a string, like every task id in JSON
	Name string `json:"name"`
}

func taskSignalCommand(a *app.App) *cobra.Command {
	var signal client.Signal
	var payload string
	const example = "taskraft task signal 1042 approve"
	return a.Command(app.Spec{
		Use: "signal ID NAME [flags]", Short: "Send a signal to a workflow task",
		Long: `Send a signal that a task's handler is waiting for, or will wait for later. The handler
receives the signals of one name in the order in which they were sent. To make sending safe
to repeat, use --request-id.`,
		Example: "  " + example + " --payload '{\"by\": \"ada\"}'\n  taskraft task signal --unique order-17 approve\n  taskraft task list --waits-for approve",
		Rows:    slices.Concat(signalRows(&signal, &payload), a.DataRows()),
		Args:    idAndNameArgs(&signal.Task, &signal.Name, example),
		Run: func(ctx context.Context, _ []string) error {
			return a.WithCall(ctx, func(ctx context.Context, c *client.Client) error {
				signal.Value = app.JSONOrText(payload)
				id, err := c.SendSignal(ctx, signal)
				if err != nil {
					return err
				}
				sent := sentSignal{Task: strconv.FormatUint(id, 10), Name: signal.Name}
				return a.Printer().PrintObject(sent, sent.Task, func(io.Writer) error {
					a.Info("task %d received the signal %s", id, signal.Name)
					return nil
				})
			})
		},
	})
}

// signalRows returns the settings for the flags that describe a signal.
func signalRows(signal *client.Signal, payload *string) settings.Table {
	var start string
	return append(settings.Table{
		{Flag: "payload", Arg: "JSON|TEXT", Whole: true, Value: settings.Text(payload, nil), Doc: "data to pass to the handler; text that is not JSON is sent as a JSON string", Example: `{"by": "ada"}`},
		uniqueKeyRow(&signal.UniqueKey),
		{Flag: "request-id", Arg: "KEY", Value: settings.Text(&signal.RequestID, nil), Doc: "idempotency key: the task takes one signal with this name and key", Example: "evt-81"},
		{Flag: "start", Arg: "JSON", Whole: true, Value: settings.Text(&start, func(text string) error {
			t, _, err := taskarg.DecodeTask([]byte(text))
			signal.Start = &t
			return err
		}), Doc: "signal-with-start: if no unfinished task has the key of --unique, submit this task and signal it", Example: `{"queue": "chat", "kind": "conversation"}`},
	}, keyScopeRows(&signal.Scope, "--unique")...)
}

// idAndNameArgs returns a parser for the arguments ID and NAME. With --unique, the only argument is
// NAME.
func idAndNameArgs(id *uint64, name *string, example string) func(*cobra.Command, []string) []settings.Problem {
	return func(cmd *cobra.Command, args []string) []settings.Problem {
		want := []string{"ID", "NAME"}
		if cmd.Flags().Changed("unique") {
			want = want[1:]
		}
		switch {
		case len(args) < len(want):
			return app.MissingArg(strings.Join(want, " and "), example)
		case len(args) > len(want) && cmd.Flags().Lookup("payload") == nil:
			return []settings.Problem{{Where: "arguments", Problem: "too many", Got: fmt.Sprintf("%q", args), Want: strings.Join(want, " "), Do: "for example " + example}}
		case len(args) > len(want):
			return []settings.Problem{{Where: "arguments", Problem: "too many", Got: fmt.Sprintf("%q", args), Want: strings.Join(want, " "), Do: "use --payload to pass data to the handler"}}
		}
		*name = args[len(args)-1]
		ids, bad := app.ParseIDs(args[:len(args)-1])
		if len(ids) == 1 {
			*id = ids[0]
		}
		return append(bad, checkKeyScope(cmd)...)
	}
}
