package taskcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskview"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/fsm/traceback"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// DeadCommand returns `taskraft dead`.
func DeadCommand(a *app.App) *cobra.Command {
	return a.Group("dead", "Inspect and retry tasks in the dead-letter queue (DLQ)",
		deadListCommand(a), deadGroupsCommand(a), deadMessagesCommand(a), deadRetryCommand(a))
}

// deadFlags are the flags that select DEAD tasks.
type deadFlags struct {
	filter client.DeadFilter
	kind   string
	table  settings.Table
}

func (f *deadFlags) rows() settings.Table {
	f.table = settings.Table{
		{Flag: "queue", Short: "q", Arg: "QUEUE", Value: settings.Text(&f.filter.Queue, app.CheckQueue), Doc: "only tasks in this queue"},
		{Flag: "kind", Arg: "KIND", Value: settings.Text(&f.kind, nil), Doc: "only tasks of this kind"},
		{Flag: "group", Short: "g", Arg: "GROUP", Value: settings.Text(&f.filter.Group, checkGroupID), Doc: "only tasks in this error group, as listed by taskraft dead groups"},
	}.MarkAsFilters()
	return f.table
}

// deadFilter returns the filter that the flags describe.
func (f *deadFlags) deadFilter() client.DeadFilter {
	if f.kind != "" {
		f.filter.Kind = &f.kind
	}
	return f.filter
}

func deadListCommand(a *app.App) *cobra.Command {
	f := new(deadFlags)
	var limit int
	rows := settings.Table{{Flag: "limit", Arg: "N", Default: "100", Value: settings.Int(&limit, 0, 1<<40, nil), Doc: "maximum number of tasks to list; 0 for all"}}
	return a.Command(app.Spec{
		Use: "list [flags]", Short: "List DEAD tasks, newest first", Rows: slices.Concat(f.rows(), rows, a.DataRows()),
		Run: func(ctx context.Context, _ []string) error {
			return a.WithReadCall(ctx, func(ctx context.Context, c *client.Client) error {
				archived := findArchivedDead(ctx, c, f.deadFilter())
				defer archived.report(a)
				return app.PrintLimited(a, taskview.NewTaskList(a), c.Dead(ctx, f.deadFilter()), limit, archived.emptyText())
			})
		},
	})
}

// groupOrders maps each value of `dead groups --sort` to its comparison function.
var groupOrders = map[string]func(a, b *taskraftv1.DeadGroup) int{
	"count": func(a, b *taskraftv1.DeadGroup) int { return cmp.Compare(b.GetCount(), a.GetCount()) },
	"new": func(a, b *taskraftv1.DeadGroup) int {
		return b.GetFirstTime().AsTime().Compare(a.GetFirstTime().AsTime())
	},
	"recent": func(a, b *taskraftv1.DeadGroup) int {
		return b.GetLastTime().AsTime().Compare(a.GetLastTime().AsTime())
	},
}

func checkGroupOrder(name string) error {
	if groupOrders[name] == nil {
		return errors.New("want count, new or recent")
	}
	return nil
}

func deadGroupsCommand(a *app.App) *cobra.Command {
	f := new(deadFlags)
	var order string
	var limit int
	rows := settings.Table{
		{Flag: "sort", Arg: "ORDER", Default: "count", Value: settings.Text(&order, checkGroupOrder), Doc: "count (largest first), new (by first failure) or recent (by last failure)"},
		{Flag: "limit", Arg: "N", Default: "0", Value: settings.Int(&limit, 0, 1<<40, nil), Doc: "maximum number of groups to list; 0 for all"},
	}
	return a.Command(app.Spec{
		Use: "groups [flags]", Short: "Group DEAD tasks by queue, kind and error",
		Long: `Group DEAD tasks by queue, kind and error, the largest group first. Errors belong to the same
group if they have the same type and come from the same function of your application. Errors
without a stack trace are grouped by their message, with # for ids, paths and quoted text. Each
group also shows the id and the error of the task that failed most recently. To see the other
messages of a group, use taskraft dead messages --group GROUP.`,
		Example: "  taskraft dead groups --limit 10\n  taskraft dead groups --sort new    # which errors began after the deployment?",
		Rows:    slices.Concat(f.rows(), rows, a.DataRows()),
		Run: func(ctx context.Context, _ []string) error {
			return a.WithReadCall(ctx, func(ctx context.Context, c *client.Client) error {
				var groups []*taskraftv1.DeadGroup
				for g, err := range c.DeadGroups(ctx, f.deadFilter()) {
					if err != nil {
						return err
					}
					groups = append(groups, g)
				}
				slices.SortStableFunc(groups, groupOrders[order])
				archived := findArchivedDead(ctx, c, f.deadFilter())
				defer archived.report(a)
				return printGroups(a, groups, cmp.Or(limit, len(groups)), archived.emptyText())
			})
		},
	})
}

// printGroups prints up to limit groups, and reports how many it has omitted.
func printGroups(a *app.App, groups []*taskraftv1.DeadGroup, limit int, emptyText string) error {
	list := newGroupList(a)
	for _, g := range groups[:min(limit, len(groups))] {
		if err := list.Add(g); err != nil {
			return errors.Join(list.Close(), err)
		}
	}
	err := list.Close()
	switch {
	case len(groups) > limit:
		a.Info("%s not shown: raise --limit", phrase.Plural(len(groups)-limit, "more group"))
	case len(groups) == 0 && a.Printer().IsHumanReadable():
		a.Info("%s", emptyText)
	}
	if len(groups) > 0 && app.IsTerminal(a.Err) && a.Printer().IsHumanReadable() {
		a.Info("for all messages of a group: taskraft dead messages --group %s", groups[0].GetId())
	}
	return err
}

func newGroupList(a *app.App) *show.List[*taskraftv1.DeadGroup] {
	now := time.Now()
	type G = *taskraftv1.DeadGroup
	return show.NewList(a.Printer(), "groups", G.GetId, []show.Column[G]{
		{Head: "GROUP", Full: true, Cell: G.GetId},
		{Head: "QUEUE", Cell: G.GetQueue},
		{Head: "KIND", Drop: 3, Cell: G.GetKind},
		{Head: "TASKS", Right: true, Cell: func(g G) string { return strconv.FormatUint(g.GetCount(), 10) }},
		{Head: "FIRST", Drop: 5, Right: true, Cell: func(g G) string { return phrase.Since(now, g.GetFirstTime()) }},
		{Head: "LAST", Drop: 2, Right: true, Cell: func(g G) string { return phrase.Since(now, g.GetLastTime()) }},
		{Head: "EXAMPLE", Right: true, Cell: func(g G) string { return strconv.FormatUint(g.GetExample(), 10) }},
		{Head: "ERROR", Room: 24, Cell: G.GetError},
		{Head: "MESSAGE", Drop: 6, Room: 24, Cell: func(g G) string { return traceback.Summary(g.GetExampleError()) }},
	})
}

func deadRetryCommand(a *app.App) *cobra.Command {
	f := new(deadFlags)
	var ids []uint64
	var all bool
	var confirm confirmFlags
	retry := new(retryFlags)
	rows := settings.Table{
		{Flag: "all", Value: settings.Switch(&all), Doc: "all DEAD tasks in the cluster"},
		retry.skipDependentsRow(),
	}
	return a.Command(app.Spec{
		Use: "retry ID… | FLAGS", Short: "Retry DEAD tasks by id or by filter",
		Long: `Retry the DEAD tasks with the given ids, or all DEAD tasks that match the flags. The number
of matches is shown first, and on a terminal you are asked to confirm. Dependent tasks that
were cancelled because these tasks failed are retried too, and wait for their parents again.
So are the matches that a full dead-letter queue has moved to the archive with their payloads.

A match stays DEAD, and is not counted, if its queue is full, if a later task has had its
unique key, if it has expired, or if it is the child of a workflow that has gone on
without it. taskraft task retry has more filters, and can change the tasks.`,
		Example: "  taskraft dead retry 1042\n  taskraft dead retry --group 9a3f01c2d4e5b687\n  taskraft dead retry --queue mail --yes",
		Rows:    slices.Concat(f.rows(), rows, confirm.rows(), a.DataRows()),
		Args: func(_ *cobra.Command, args []string) []settings.Problem {
			if len(args) > 0 && confirm.dryRun {
				return dryRunWithIDs
			}
			var bad []settings.Problem
			ids, bad = parseIDsOrFlags(args, all || f.table.AnySetByFlag(), "taskraft dead retry 1042 (or select tasks with --queue, --kind, --group or --all)")
			return bad
		},
		Run: func(ctx context.Context, _ []string) error {
			if len(ids) > 0 {
				return retryEach(ctx, a, ids, retry.options(), new(payloadFlags))
			}
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				return retryDead(ctx, a, c, f.deadFilter(), retry.options(), confirm)
			})
		},
	})
}

// retryDead retries the matching DEAD tasks. If there are none, it points to those in the archive.
func retryDead(ctx context.Context, a *app.App, c *client.Client, f client.DeadFilter, o client.RetryOptions, confirm confirmFlags) error {
	filter := client.TaskFilter{States: []string{"DEAD"}, Queue: f.Queue, Error: f.Group}
	if f.Kind != nil {
		filter.Kind = *f.Kind
	}
	op := newBulkRetry(c, confirm, "dead task", filter.String(), o)
	if err := op.run(ctx, a, c); err != nil || op.matchCount > 0 {
		return err
	}
	callCtx, cancel := a.CallContext(ctx)
	defer cancel()
	if archived := findArchivedDead(callCtx, c, f); archived.filter != "" {
		a.Info("no dead task can be retried in bulk: retry the archived ones by their ids")
		archived.report(a)
	} else {
		a.Info("no dead task matches")
	}
	return nil
}

// printCount prints n on stdout for scripts. On a terminal it prints nothing, because the next
// message contains the count and a user would mistake a bare number for an id.
func printCount(a *app.App, n uint64) error {
	if app.IsTerminal(a.Out) && app.IsTerminal(a.Err) && a.Printer().IsHumanReadable() {
		return nil
	}
	_, err := fmt.Fprintln(a.Out, n)
	return err
}
