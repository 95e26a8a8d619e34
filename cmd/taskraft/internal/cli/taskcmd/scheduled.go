package taskcmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/traceback"
	"github.com/taskraft/taskraft/internal/explain/scheduled"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// describeRetryGroup returns the id of a retrying task's error group, with the command that lists
// the group's other retrying tasks. It returns "" for any other task, and if the caller may not
// read the error.
func describeRetryGroup(t *taskraftv1.Task) string {
	if t.GetScheduledFor() != scheduled.Retry || t.GetError() == "" {
		return ""
	}
	group := fsm.GroupID(t.GetSpec().GetQueue(), t.GetSpec().GetKind(), traceback.Title(t.GetError()))
	return fmt.Sprintf("%016x (taskraft task list --scheduled-for retry --group %016x)", group, group)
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
