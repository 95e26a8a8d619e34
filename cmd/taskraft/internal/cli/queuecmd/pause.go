package queuecmd

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/fanout"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskview"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxPauseDuration bounds --for, so that the end of the pause is a valid time.
const maxPauseDuration = 10 * 365 * 24 * time.Hour

func queuePauseCommand(a *app.App) *cobra.Command {
	var duration time.Duration
	var until time.Time
	rows := settings.Table{
		{Flag: "for", Arg: "DURATION", Value: settings.Duration(&duration, time.Second, maxPauseDuration), Doc: "resume automatically after this long", Example: "2h"},
		{Flag: "until", Arg: "TIME", Value: settings.Time(&until), Doc: "resume automatically at this time", Example: "2030-01-31T06:00:00Z"},
	}
	return a.Command(app.Spec{
		Use: "pause QUEUE… [flags]", Short: "Pause queues; running tasks continue",
		Long: `Stop the tasks of queues from starting. Running tasks continue, and new tasks are accepted.
Without --for or --until, the pause lasts until you run taskraft queue resume. Each pause
replaces the end of the previous one.`,
		Example: "  taskraft queue pause mail\n  taskraft queue pause billing --for 2h",
		Rows:    slices.Concat(rows, a.DataRows()), Args: app.QueueArgs("pause", 1000),
		Check: func() []settings.Problem {
			if duration != 0 && !until.IsZero() {
				return []settings.Problem{{Where: "--until", Problem: "given together with --for", Want: "one of them", Do: "remove --for or --until"}}
			}
			return nil
		},
		Run: func(ctx context.Context, names []string) error {
			if duration != 0 {
				until = time.Now().Add(duration)
			}
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				_, err := changeQueues(ctx, a, c, names, func(ctx context.Context, name string) (*taskraftv1.Queue, error) {
					if until.IsZero() {
						return c.PauseQueue(ctx, name)
					}
					return c.PauseQueueUntil(ctx, name, until)
				})
				if err == nil && !until.IsZero() && a.Printer().IsHumanReadable() {
					a.Info("paused until %s", until.Local().Format("2006-01-02 15:04:05 MST"))
				}
				return err
			})
		},
	})
}

func queueResumeCommand(a *app.App) *cobra.Command {
	var loss app.DeadLetterLossFlags
	return a.Command(app.Spec{
		Use: "resume QUEUE… [flags]", Short: "Resume queues that are paused, or held by handlers",
		Long: `End the pause of queues, and the holds that handlers have put on them and on their concurrency
keys. Tasks that have snoozed still wait for their own delays.`,
		Rows: slices.Concat(loss.Rows(), a.DataRows()), Args: app.QueueArgs("resume", 1000),
		Run: func(ctx context.Context, names []string) error {
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				if proceed, err := confirmResume(ctx, a, c, loss, names); !proceed {
					return err
				}
				queues, err := changeQueues(ctx, a, c, names, c.ResumeQueue)
				if err != nil || !a.Printer().IsHumanReadable() {
					return err
				}
				for _, q := range queues {
					if snoozed := q.GetScheduledFor().GetSnooze(); snoozed > 0 {
						a.Info("queue %s still has %s", q.GetName(), phrase.Plural(int(snoozed), "snoozed task"))
						a.PrintHint("taskraft task update --queue {arg} --scheduled-for snooze --now", q.GetName())
					}
				}
				return nil
			})
		},
	})
}

// confirmResume calls ConfirmDeadLetterLoss before queues are resumed. Resuming can delete dead
// letters, because it turns retention back on if a restore from a backup has suspended it.
func confirmResume(ctx context.Context, a *app.App, c *client.Client, f app.DeadLetterLossFlags, queues []string) (proceed bool, err error) {
	where := "in queue " + queues[0]
	if len(queues) > 1 {
		where = "in these queues"
	}
	return a.ConfirmDeadLetterLoss(ctx, f, where, func(context.Context) (total uint64, err error) {
		err = fanout.Calls[string, uint64]{
			ReadOnly: true,
			Call:     fanout.WithTimeout(a, c.PreviewResumeQueue),
			Report: func(_ string, n uint64, err error) error {
				total += n
				return err
			},
		}.Run(ctx, a, slices.Values(queues))
		return total, err
	})
}

// changeQueues calls change for each of the named queues, and prints and returns the changed queues.
func changeQueues(ctx context.Context, a *app.App, c *client.Client, names []string, change func(context.Context, string) (*taskraftv1.Queue, error)) ([]*taskraftv1.Queue, error) {
	list := newQueueList(a)
	var queues []*taskraftv1.Queue
	type changedQueue struct {
		queue   *taskraftv1.Queue
		warning string
	}
	change = fanout.WithTimeout(a, change)
	err := fanout.Calls[string, changedQueue]{
		Call: func(ctx context.Context, name string) (changedQueue, error) {
			warning := taskview.UnknownQueueWarning(ctx, a, c, name)
			q, err := change(ctx, name)
			return changedQueue{q, warning}, err
		},
		Report: func(_ string, changed changedQueue, err error) error {
			if changed.warning != "" {
				a.Warn("%s: creating it", changed.warning)
			}
			if err != nil {
				return err
			}
			queues = append(queues, changed.queue)
			return list.Add(changed.queue)
		},
	}.Run(ctx, a, slices.Values(names))
	return queues, list.CloseAfter(err)
}

// holdFields describes the times of a queue's pause and a handler's hold, as label-value pairs for
// show.Fields.
func holdFields(q *taskraftv1.Queue) []string {
	out := []string{"paused at", phrase.Timestamp(q.GetPauseTime()), "paused until", phrase.Timestamp(q.GetResumeTime())}
	if q.GetHeldUntil() != nil {
		out = append(out,
			"held key", show.Clean(q.GetHeldKey()),
			"held since", phrase.Timestamp(q.GetHeldSince()),
			"held until", fmt.Sprintf("%s, by the handler of task %d", phrase.Timestamp(q.GetHeldUntil()), q.GetHeldByTask()))
	}
	return out
}

// heldBy returns why no task of a queue can start, or else key_handler if a handler holds one of its keys.
func heldBy(q *taskraftv1.Queue) string {
	if q.GetHeldBy() == "" && q.GetHeldKey() != "" {
		return "key_handler"
	}
	return q.GetHeldBy()
}
