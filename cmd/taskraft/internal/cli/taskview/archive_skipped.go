package taskview

import (
	"context"
	"strings"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// HandledCount returns how many tasks a finished bulk operation has changed. matched is the count that its
// start returned. For a retry that includes the tasks from the archive, which the sweep does not count.
func HandledCount(sweep *taskraftv1.Sweep, matched uint64) uint64 {
	return sweep.GetCancelled() + sweep.GetChanged() + matched - min(sweep.GetMatched(), matched)
}

// ReportSkippedArchived tells the user if a bulk retry that began at start has left a match of filter in
// the archive, as it does after the task's retention period. A filter without a state selects DEAD tasks.
// The message is only a hint, so errors are ignored.
func ReportSkippedArchived(ctx context.Context, a *app.App, c *client.Client, filter string, start time.Time) {
	if strings.Contains(" "+filter, " archived=") {
		return
	}
	if !strings.Contains(" "+filter, " state=") {
		filter += " state=DEAD"
	}
	ctx, cancel := a.CallContext(ctx)
	defer cancel()
	for t, err := range c.List(ctx, filter+" archived=true") {
		if err != nil {
			return
		}
		if t.GetFinishTime().AsTime().Before(start) { // otherwise it was retried, and has failed again
			a.Info("some archived tasks were skipped: retry each by its id, as in taskraft task retry %d\nto list them: taskraft task list --archived --filter %s", t.GetId(), phrase.Quoted(filter))
			return
		}
	}
}
