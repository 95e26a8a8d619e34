package taskcmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/internal/explain/scheduled"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// describeErrorGroup returns the id of a task's error group, with the command that lists the
// group's other tasks in the same state. It returns "" if the task's record names no group.
func describeErrorGroup(t *taskraftv1.Task) string {
	switch {
	case t.GetErrorGroup() == "":
		return ""
	case t.GetScheduledFor() == scheduled.Retry:
		return fmt.Sprintf("%s (taskraft task list --scheduled-for retry --group %[1]s)", t.GetErrorGroup())
	}
	return fmt.Sprintf("%s (taskraft task list --group %[1]s)", t.GetErrorGroup())
}

// describeScheduledMatches counts the SCHEDULED tasks that match a filter by the reason why they
// wait, and formats the counts as the end of a sentence, such as " (40 delayed, 26 retrying)". It
// returns "" if there are none, or if the filter is empty.
func describeScheduledMatches(ctx context.Context, a *app.App, c *client.Client, filter string) (string, error) {
	if filter == "" {
		return "", nil
	}
	ctx, cancel := a.CallContext(ctx)
	defer cancel()
	counts, err := c.CountScheduled(ctx, filter)
	if counts == nil {
		return "", err
	}
	var parts []string
	for _, reason := range scheduled.Reasons {
		if n := reason.Count(counts); n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", n, reason.Label))
		}
	}
	return " (" + strings.Join(parts, ", ") + ")", nil
}
