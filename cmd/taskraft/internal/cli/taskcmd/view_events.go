package taskcmd

import (
	"context"
	"io"
	"slices"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/internal/explain/tasklife"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// eventsTimeout is how long `task get` looks for a task's events. Its record alone gives a less exact timeline.
const eventsTimeout = time.Second

// printWithEvents prints one task for people. Only events have the starts of steps, and the step that has failed an attempt.
func printWithEvents(ctx context.Context, a *app.App, c *client.Client, id uint64, get taskCall) error {
	t, err := get(ctx, c, id)
	if err != nil {
		return err
	}
	var facts tasklife.Facts
	if mayHaveSteps(t) {
		facts = readEvents(ctx, c, t)
	}
	if len(facts.Events) > 0 && t.GetFinishTime() == nil { // the record must not be older than the events
		if t, err = get(ctx, c, t.GetId()); err != nil {
			return err
		}
	}
	return a.Printer().PrintObject(t, FormatID(t), func(w io.Writer) error { return describeTask(w, t, facts) })
}

// mayHaveSteps also holds for a task whose first step has failed, because that records nothing.
func mayHaveSteps(t *taskraftv1.Task) bool {
	failed := func(a *taskraftv1.EndedAttempt) bool { return a.GetCause() == "failed" || a.GetCause() == "timed_out" }
	return tasklife.IsWorkflow(t) || slices.ContainsFunc(t.GetEnded(), failed)
}

// readEvents returns the events of a task that can be read in time.
func readEvents(ctx context.Context, c *client.Client, t *taskraftv1.Task) tasklife.Facts {
	ctx, cancel := context.WithTimeout(ctx, eventsTimeout)
	defer cancel()
	var trail tasklife.EventReader
	err := trail.Read(ctx, func(ctx context.Context, req *taskraftv1.ListEventsRequest) (*taskraftv1.ListEventsResponse, error) {
		return c.EventPage(ctx, client.EventQuery{Since: req.GetSince(), Task: req.GetTask(), Types: req.GetTypes()}, int(req.GetPageSize()))
	}, t)
	if err != nil { // the token may lack the permission
		return tasklife.Facts{}
	}
	return trail.Facts()
}
