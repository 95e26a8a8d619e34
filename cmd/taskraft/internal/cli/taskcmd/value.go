package taskcmd

import (
	"context"
	"errors"
	"io"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskview"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskwait"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func taskValueCommand(a *app.App) *cobra.Command {
	var q client.ValueQuery
	var wait, follow bool
	var waitTimeout time.Duration
	unique := uniqueKeyRow(&q.UniqueKey)
	unique.Doc = "instead of an ID: the task that holds this unique key, or else the newest one that has finished with it"
	rows := settings.Table{
		unique,
		{Flag: "wait", Value: settings.Switch(&wait), Doc: "wait until the task has published the value, or has finished"},
		{Flag: "follow", Short: "f", Value: settings.Switch(&follow), Doc: "print each newer value too, until the task has finished"},
		app.WaitRow(&waitTimeout), a.RawRow(),
	}
	const example = "taskraft task value 1042 status"
	return a.Command(app.Spec{
		Use: "value ID NAME [flags]", Short: "Print a value that a workflow has published",
		Long: `Print the latest value that a task has published under a name. This needs no worker, and
also works after the task has finished. The exit code is 5 if there is no such value. --wait
waits for the value, and not for a task with the unique key to be submitted.`,
		Example: "  " + example + "\n  taskraft task value --unique order-17 status --follow",
		Rows:    slices.Concat(rows, keyScopeRows(&q.Scope, "--unique"), a.DataRows()),
		Args:    idAndNameArgs(&q.Task, &q.Name, example),
		Run: func(ctx context.Context, _ []string) error {
			limit := waitTimeout
			if !wait && !follow && waitTimeout == 0 {
				limit = a.Config.CallTimeout
			}
			ctx, cancel := app.WithWaitLimit(ctx, limit)
			defer cancel()
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				read := c.Value
				if wait || follow || waitTimeout > 0 {
					read = c.AwaitValue
				}
				v, err := read(ctx, q)
				if err != nil {
					return valueError(ctx, err)
				}
				if err := printValue(a, taskraftv1.StepKind_STEP_VALUE, q.Name, v); err != nil || !follow {
					return err
				}
				return followValue(ctx, a, c, client.ValueQuery{Task: v.Task, Name: q.Name, After: v.Version})
			})
		},
	})
}

func followValue(ctx context.Context, a *app.App, c *client.Client, q client.ValueQuery) error {
	for v, err := range c.WatchValue(ctx, q) {
		if err != nil {
			return valueError(ctx, err)
		}
		if err := printValue(a, taskraftv1.StepKind_STEP_VALUE, q.Name, v); err != nil {
			return err
		}
	}
	return nil
}

func valueError(ctx context.Context, err error) error {
	switch {
	case errors.Is(err, client.ErrNoValue):
		return &exit.Failure{Code: exit.NotFound, Err: err, Try: "taskraft task get {arg}\ntask get lists the published values, and --wait waits for one"}
	case errors.Is(ctx.Err(), context.DeadlineExceeded) && !errors.Is(err, client.ErrNoLeader):
		return exit.With(exit.Deadline, "use a longer --for", "timed out waiting for the value")
	}
	return err
}

// printValue prints a published value or an answer. In the format for humans, it prints just the
// value's bytes, and adds a newline to text unless --raw is set.
func printValue(a *app.App, kind taskraftv1.StepKind, name string, v client.Value) error {
	step := &taskraftv1.Step{Kind: kind, Name: name, Index: v.Version, Time: timestamppb.New(v.Time), Result: v.Data, ContentType: v.ContentType}
	record := &taskraftv1.GetValueResponse{Id: v.Task, State: v.State, Queue: v.Queue, Kind: v.Kind, Value: step}
	if !a.Printer().IsHumanReadable() {
		return a.Printer().PrintObject(record, strconv.FormatUint(v.Task, 10), func(io.Writer) error { return nil })
	}
	data := v.Data
	switch {
	case a.Raw:
	case utf8.Valid(data):
		data = append(slices.Clip(data), '\n')
	case app.IsTerminal(a.Out):
		a.Info("taskraft: the value is %s; use --raw or redirect to a file to get the bytes", taskview.DescribeBytes(data, v.ContentType))
		return nil
	}
	out, _ := taskwait.ProgramStreams(a)
	_, err := out.Write(data)
	return err
}
