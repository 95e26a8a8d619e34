package taskcmd

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func taskAskCommand(a *app.App) *cobra.Command {
	var signal client.Signal
	var payload string
	var waitTimeout time.Duration
	const example = "taskraft task ask 1042 total"
	return a.Command(app.Spec{
		Use: "ask ID NAME [flags]", Short: "Send a request to a workflow, and print its answer",
		Long: `Send a signal to a task, wait until its handler answers, and print the answer. A repeated
--request-id gets the same answer. The exit code is 6 if the handler rejects the request, or if
the task finishes without answering it.`,
		Example: "  " + example + "\n  taskraft task ask --unique ada add --payload 17 \\\n    --start '{\"kind\": \"cart\", \"unique_key\": \"ada\"}'",
		Rows:    slices.Concat(signalRows(&signal, &payload), settings.Table{app.WaitRow(&waitTimeout), a.RawRow()}, a.DataRows()),
		Args:    idAndNameArgs(&signal.Task, &signal.Name, example),
		Run: func(ctx context.Context, _ []string) error {
			ctx, cancel := app.WithWaitLimit(ctx, waitTimeout)
			defer cancel()
			signal.Value = app.JSONOrText(payload)
			signal.RequestID = cmp.Or(signal.RequestID, rand.Text())
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				answer, err := c.Ask(ctx, signal)
				if err != nil {
					return askError(ctx, err, signal.RequestID)
				}
				return printValue(a, taskraftv1.StepKind_STEP_ANSWER, signal.Name, answer)
			})
		},
	})
}

// askError returns the error for a failed `task ask`, which sends a request to a workflow and waits
// for its answer. If the wait was interrupted or timed out while the task may still have the
// request, the error explains how to get the answer later.
func askError(ctx context.Context, err error, requestID string) error {
	const try = "repeat the command with that --request-id to get the answer"
	switch {
	case ctx.Err() == nil || (errors.Is(err, client.ErrNoLeader) && !errors.Is(err, client.ErrUncertain)):
		return err
	case errors.Is(context.Cause(ctx), app.ErrInterrupted):
		return exit.With(exit.Interrupted, try, "stopped waiting for the answer to the request %q", requestID)
	}
	return exit.With(exit.Deadline, try, "timed out waiting for the answer to the request %q", requestID)
}
