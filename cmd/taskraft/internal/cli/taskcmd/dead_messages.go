package taskcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/fsm/traceback"
	"github.com/taskraft/taskraft/internal/explain/errortally"
)

func deadMessagesCommand(a *app.App) *cobra.Command {
	f := new(deadFlags)
	var sample, limit int
	rows := settings.Table{
		{Flag: "sample", Arg: "N", Default: strconv.Itoa(errortally.DefaultSample), Value: settings.Int(&sample, 0, 1<<40, nil), Doc: "number of the newest tasks to examine; 0 for all"},
		{Flag: "limit", Arg: "N", Default: "20", Value: settings.Int(&limit, 0, 1<<40, nil), Doc: "maximum number of messages to list; 0 for all"},
	}
	return a.Command(app.Spec{
		Use: "messages [flags]", Short: "Count the distinct error messages of DEAD tasks",
		Long: `List the distinct error messages of the newest DEAD tasks, the most frequent first. Each has the
number of examined tasks that failed with it, and the id of the newest. The tasks of one error
group can have different messages, because grouping ignores ids, addresses and quoted text.
Stack traces are left out: taskraft task get shows them.`,
		Example: "  taskraft dead messages --group 9a3f01c2d4e5b687\n  taskraft dead messages --queue mail --sample 0",
		Rows:    slices.Concat(f.rows(), rows, a.DataRows()),
		Run: func(ctx context.Context, _ []string) error {
			return a.WithReadCall(ctx, func(ctx context.Context, c *client.Client) error {
				var tally errortally.Tally
				hasOlder := false
				for t, err := range c.Dead(ctx, f.deadFilter()) {
					if err != nil {
						return err
					}
					if sample > 0 && tally.Examined() == sample {
						hasOlder = true
						break
					}
					tally.Add(t.GetId(), traceback.Summary(cmp.Or(t.GetError(), t.GetReason())))
				}
				archived := findArchivedDead(ctx, c, f.deadFilter())
				defer archived.report(a)
				return printMessages(a, &tally, hasOlder, limit, archived.emptyText())
			})
		},
	})
}

// printMessages prints up to limit messages, and reports how many tasks and messages there are.
// hasOlder tells that some matching tasks were not examined.
func printMessages(a *app.App, tally *errortally.Tally, hasOlder bool, limit int, emptyText string) error {
	type M = errortally.Message
	example := func(m M) string { return strconv.FormatUint(m.Example, 10) }
	list := show.NewList(a.Printer(), "messages", example, []show.Column[M]{
		{Head: "TASKS", Right: true, Cell: func(m M) string { return strconv.Itoa(m.Tasks) }},
		{Head: "EXAMPLE", Right: true, Cell: example},
		{Head: "MESSAGE", Full: true, Cell: func(m M) string { return m.Text }},
	})
	messages := tally.Messages()
	err := app.PrintLimited(a, list, func(yield func(M, error) bool) {
		for _, m := range messages {
			if !yield(m, nil) {
				return
			}
		}
	}, limit, emptyText)
	summary := fmt.Sprintf("%s in %s", phrase.Plural(len(messages), "distinct message"), phrase.Plural(tally.Examined(), "dead task"))
	switch {
	case hasOlder:
		a.Info("%s; older tasks were not examined: --sample 0 examines all", summary)
	case len(messages) > 0:
		a.Info("%s", summary)
	}
	return err
}
