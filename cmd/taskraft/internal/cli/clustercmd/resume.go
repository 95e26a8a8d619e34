package clustercmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func clusterResumeCommand(a *app.App) *cobra.Command {
	var skipConfirm, isDryRun bool
	rows := settings.Table{
		{Flag: "yes", Short: "y", Value: settings.Switch(&skipConfirm), Doc: "do not ask for confirmation"},
		{Flag: "dry-run", Value: settings.Switch(&isDryRun), Doc: "only print how many tasks and dead letters would expire"},
	}
	return a.Command(app.Spec{
		Use: "resume [flags]", Short: "Start a cluster that a restore has paused",
		Long: `Resume the queues and schedules that a restore has paused. Tasks that are past their deadline
or expiry then become DEAD or CANCELLED, and retention removes expired dead letters. The
command reports how many, and asks first on a terminal.

Pauses from before the backup, and those that you have set since the restore, stay as they
are. Schedules continue from the current time.`,
		Example: "  taskraft snapshot restore monday.backup\n  taskraft cluster resume --dry-run\n  taskraft cluster resume",
		Rows:    slices.Concat(rows, a.DataRows()),
		Run: func(ctx context.Context, _ []string) error {
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				if isDryRun {
					return printResumePreview(ctx, a, c)
				}
				if !skipConfirm && app.IsTerminal(a.In) {
					if err := confirmResume(ctx, a, c); err != nil {
						return err
					}
				}
				return resumeCluster(ctx, a, c)
			})
		},
	})
}

func printResumePreview(ctx context.Context, a *app.App, c *client.Client) error {
	ctx, cancel := a.CallContext(ctx)
	defer cancel()
	resp, err := c.PreviewResumeCluster(ctx)
	if err != nil {
		return err
	}
	return a.Printer().PrintObject(resp, fmt.Sprint(resp.GetExpiredTasks()), func(w io.Writer) error {
		_, err := fmt.Fprintln(w, "resuming", cmp.Or(describeExpiries(resp), "expires nothing"))
		return err
	})
}

// confirmResume returns an error if something would expire, and the user does not accept that.
func confirmResume(ctx context.Context, a *app.App, c *client.Client) error {
	ctx, cancel := a.CallContext(ctx)
	defer cancel()
	resp, err := c.PreviewResumeCluster(ctx)
	expiries := describeExpiries(resp)
	if err != nil || expiries == "" || a.Confirm("resuming "+expiries+": continue?") {
		return err
	}
	return exit.With(exit.Error, "first cancel the tasks that had finished (kill sagas, which would compensate), and retry the dead letters that you need", "the cluster is still paused")
}

func resumeCluster(ctx context.Context, a *app.App, c *client.Client) error {
	ctx, cancel := a.CallContext(ctx)
	defer cancel()
	resp, err := c.ResumeCluster(ctx)
	if err != nil {
		return err
	}
	return a.Printer().PrintObject(resp, fmt.Sprint(resp.GetQueues()), func(w io.Writer) error {
		text := fmt.Sprintf("resumed %s and %s", phrase.Plural(int(resp.GetQueues()), "queue"), phrase.Plural(int(resp.GetSchedules()), "schedule"))
		if expiries := describeExpiries(resp); expiries != "" {
			text += "\nthis " + expiries
		}
		_, err := fmt.Fprintln(w, text)
		return err
	})
}

// describeExpiries returns a predicate such as "expires 2 overdue tasks, deletes 1 dead letter", or "".
func describeExpiries(resp *taskraftv1.ResumeClusterResponse) string {
	var parts []string
	add := func(verb string, n uint64, noun string) {
		if n > 0 {
			parts = append(parts, verb+" "+phrase.Plural(int(n), noun))
		}
	}
	add("expires", resp.GetExpiredTasks(), "overdue task")
	add("deletes", resp.GetDeadLettersDeleted()-resp.GetDeadLettersArchived(), "dead letter")
	add("archives", resp.GetDeadLettersArchived(), "dead letter")
	return strings.Join(parts, ", ")
}
