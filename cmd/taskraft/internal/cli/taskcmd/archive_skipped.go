package taskcmd

import (
	"context"
	"strings"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
)

// ReportSkippedArchived tells the user that a bulk retry skips archived tasks, if any archived task
// matches filter. A filter without a state selects DEAD tasks. The message is only a hint, so
// errors are ignored.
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
