package taskcmd

import (
	"context"
	"io"
	"slices"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskview"
	"github.com/taskraft/taskraft/internal/explain/timeline"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// eventsTimeout bounds how long `task get` reads a task's events. Without them, the timeline is
// built from the task's record and is less exact.
const eventsTimeout = time.Second

// printWithEvents prints one task in the format for humans. It also reads the task's events,
// because only they record when a step started, and which step failed an attempt.
func printWithEvents(ctx context.Context, a *app.App, c *client.Client, id uint64, get taskCall) error {
	t, err := get(ctx, c, id)
	if err != nil {
		return err
	}
	var facts timeline.Facts
	if mayHaveSteps(t) {
		facts = readEvents(ctx, c, t)
	}
	// Read an unfinished task again, so that its state is at least as recent as the events.
	if len(facts.Events) > 0 && t.GetFinishTime() == nil {
		if t, err = get(ctx, c, t.GetId()); err != nil {
			return err
		}
	}
	return a.Printer().PrintObject(t, taskview.FormatID(t), func(w io.Writer) error { return taskview.DescribeTaskWithFacts(w, t, facts) })
}

// mayHaveSteps reports whether a task may be a workflow. That includes any task with a failed or
// timed-out attempt, because a failure of the first step leaves no step in the record.
func mayHaveSteps(t *taskraftv1.Task) bool {
	failed := func(a *taskraftv1.EndedAttempt) bool { return a.GetCause() == "failed" || a.GetCause() == "timed_out" }
	return timeline.IsWorkflow(t) || slices.ContainsFunc(t.GetEnded(), failed)
}

// readEvents reads as many of a task's events as it can within eventsTimeout.
func readEvents(ctx context.Context, c *client.Client, t *taskraftv1.Task) timeline.Facts {
	ctx, cancel := context.WithTimeout(ctx, eventsTimeout)
	defer cancel()
	var trail timeline.EventReader
	err := trail.Read(ctx, func(ctx context.Context, req *taskraftv1.ListEventsRequest) (*taskraftv1.ListEventsResponse, error) {
		return c.EventPage(ctx, client.EventQuery{Since: req.GetSince(), Task: req.GetTask(), Types: req.GetTypes()}, int(req.GetPageSize()))
	}, t)
	// Show the task without its events. The token may lack the permission to read them.
	if err != nil {
		return timeline.Facts{}
	}
	return trail.Facts()
}
