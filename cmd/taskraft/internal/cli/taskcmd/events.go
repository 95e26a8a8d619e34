package taskcmd

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cluster/store/events"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskarg"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/rpc/reason"
)

// EventsCommand returns `taskraft events`.
func EventsCommand(a *app.App) *cobra.Command {
	q := new(client.EventQuery)
	rows := settings.Table{
		{Flag: "follow", Short: "f", Value: settings.Switch(&q.Follow), Doc: "stream new events, continuing across master failures; starts now unless --since is given"},
		{Flag: "since", Arg: "INDEX[.SUB]", Value: settings.Text(&q.Since, checkSince), Doc: "start at this log index, or after this event; oldest for all retained events, now for new events only, before-restore for those of the cluster that this one was restored from"},
		{Flag: "task", Short: "t", Arg: "ID", Value: settings.Int(&q.Task, 1, math.MaxInt64, nil), Doc: "only events for this task"},
		{Flag: "queue", Short: "q", Arg: "QUEUE", Value: settings.Text(&q.Queue, app.CheckQueue), Doc: "only events for this queue"},
		{Flag: "worker", Arg: "ID", Value: settings.Text(&q.Worker, nil), Doc: "only events for this worker"},
		{Flag: "batch", Arg: "ID", Value: settings.Int(&q.Batch, 1, math.MaxInt64, nil), Doc: "only events for this batch"},
		{Flag: "type", Arg: "TYPE,…", List: true, Among: events.TypeNames(), Value: settings.List(&q.Types, checkEventType), Doc: "only these event types: " + strings.Join(events.TypeNames(), ", ")},
		{Flag: "limit", Arg: "N", Default: "0", Value: settings.Int(&q.Limit, 0, 1<<40, nil), Doc: "maximum number of events to show; 0 for all"},
	}.MarkAsFilters()
	return a.Command(app.Spec{
		Use: "events [flags]", Short: "Show the event log: what happened, and who requested it",
		Long: `Show the event log in order: task state changes, worker sessions, and every administrative
change together with the client that requested it. Every master has an identical copy. If
the master being read fails, the command continues on another master after the last event
shown, so no event is missed or repeated.

Each master keeps the most recent events, 256 MiB by default. If you ask for older events,
the command exits with status 6 instead of silently skipping them.`,
		Example: `  taskraft events -f
  taskraft events --task 1042
  taskraft events -f --type dead,expired -o jsonl
  taskraft events --since 5120.3 --limit 100`,
		Rows: slices.Concat(rows, a.DataRows()),
		Run: func(ctx context.Context, _ []string) error {
			if q.Since == "" && q.Follow {
				q.Since = client.Now
			}
			return showEvents(ctx, a, *q, false)
		},
	})
}

func taskHistoryCommand(a *app.App) *cobra.Command {
	var ids []uint64
	return a.Command(app.Spec{
		Use: "history ID", Short: "Show the event history of a task",
		Long: `Show a task's events, oldest first, as far back as the masters retain events. In a restored
cluster that includes the events from before the restore.`,
		Example: "  taskraft task history 1042",
		Rows:    a.DataRows(),
		Args:    taskarg.SingleIDArg(&ids, "taskraft task history 1042"),
		Run: func(ctx context.Context, _ []string) error {
			return showEvents(ctx, a, client.EventQuery{Task: ids[0]}, true)
		},
	})
}

// showEvents prints events as they arrive. If includePreRestore is set and the cluster was
// restored, it starts with the events from before the restore.
func showEvents(ctx context.Context, a *app.App, q client.EventQuery, includePreRestore bool) error {
	connect := a.WithReadCall
	// With --follow, the call timeout must not apply. Catching up with the leader first is
	// unnecessary too, because the stream delivers the newest events anyway.
	if q.Follow {
		connect = a.WithClient
	}
	return connect(ctx, func(ctx context.Context, c *client.Client) error {
		out := newEventList(a, q.Follow)
		starts := []string{q.Since}
		if includePreRestore {
			starts = []string{client.BeforeRestore, q.Since}
		}
		for _, q.Since = range starts {
			for e, err := range c.Events(ctx, q) {
				if rejection, ok := errors.AsType[*client.Error](err); ok && rejection.Reason == reason.InvalidField && includePreRestore && q.Since == client.BeforeRestore {
					break
				}
				if err == nil {
					err = out.Add(e)
				}
				if err != nil {
					return errors.Join(out.Close(), addEventsHint(err))
				}
			}
		}
		if out.Count() == 0 && a.Printer().IsHumanReadable() {
			a.Info("no events")
		}
		return out.Close()
	})
}

// addEventsHint adds the commands to run next if err means that the requested events are no longer
// retained. It returns other errors unchanged.
func addEventsHint(err error) error {
	compacted, ok := errors.AsType[*client.CompactedError](err)
	if !ok {
		return err
	}
	if compacted.Restored {
		return exit.With(exit.Conflict, "taskraft events --since oldest\ntaskraft task list", "%w", compacted)
	}
	return exit.With(exit.Conflict, fmt.Sprintf("taskraft events --since %d\ntaskraft task list", compacted.Oldest), "%w", compacted)
}

func checkSince(s string) error {
	if s == client.Oldest || s == client.Now || s == client.BeforeRestore {
		return nil
	}
	if _, err := events.ParseCursor(s); err != nil {
		return errors.New("want INDEX, INDEX.SUB, oldest or now")
	}
	return nil
}

func checkEventType(name string) error {
	if events.ParseType(name) != 0 {
		return nil
	}
	if near := settings.Nearest(name, slices.Values(events.TypeNames())); near != "" {
		return fmt.Errorf("want an event type: did you mean %s?", near)
	}
	return errors.New("want event types, which --help lists")
}
