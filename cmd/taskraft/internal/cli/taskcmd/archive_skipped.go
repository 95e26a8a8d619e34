package taskcmd

import (
	"context"
	"strings"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
)

// ReportSkippedArchived tells that a bulk retry leaves out the archived tasks that match a filter, if there are any.
// A filter without a state is about DEAD tasks. This is only a hint, so an error is ignored.
func ReportSkippedArchived(ctx context.Context, a *app.App, c *client.Client, filter string) {
	if strings.Contains(" "+filter, " archived=") {
		return
	}
	if !strings.Contains(" "+filter, " state=") {
		filter += " state=DEAD"
	}
	ctx, cancel := a.CallContext(ctx)
	defer cancel()
	for t, err := range c.List(ctx, filter+" archived=true") {
		if err == nil {
			a.Info("archived tasks are skipped: retry each by its id, as in taskraft task retry %d\nto list them: taskraft task list --archived --filter %s", t.GetId(), phrase.Quoted(filter))
		}
		break
	}
}
