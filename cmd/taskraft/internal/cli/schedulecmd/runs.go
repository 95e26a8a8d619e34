package schedulecmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cluster/cron"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/submitcmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// scheduleTime is the value of a time flag. It keeps the text, because a time without a zone is in
// the schedule's time zone, which is known only later.
type scheduleTime struct{ text string }

func (v *scheduleTime) Set(texts []string) error {
	v.text = strings.TrimSpace(texts[0])
	if _, ok := cron.ParseLocalTime(v.text, time.UTC); ok {
		return nil
	}
	return app.TimeOrAgoValue{P: new(time.Time)}.Set(texts)
}

func (v *scheduleTime) String() string { return v.text }

// resolve parses the time for the schedule s. It returns now if the flag was not set.
func (v *scheduleTime) resolve(s *taskraftv1.Schedule, now time.Time) (time.Time, error) {
	if v.text == "" {
		return now, nil
	}
	if at, ok := cron.ParseLocalTime(v.text, scheduleZone(s)); ok {
		return at, nil
	}
	return quantity.ParseTimeOrAgo(v.text, now, time.Local)
}

func scheduleTriggerCommand(a *app.App) *cobra.Command {
	var at scheduleTime
	rows := settings.Table{{
		Flag: "fire-time", Arg: "TIME", Value: &at, Example: "2026-01-31 02:30",
		Doc: "scheduled time that the task sees, by default in the schedule's time zone; it still runs now",
	}}
	return a.Command(app.Spec{
		Use: "trigger SCHEDULE [flags]", Short: "Submit a schedule's task now and print its id",
		Example: "  taskraft task wait $(taskraft schedule trigger nightly)\n  taskraft schedule trigger nightly --fire-time '2026-01-31 02:30'",
		Rows:    slices.Concat(rows, a.DataRows()), Args: scheduleArgs("trigger", 1),
		Run: func(ctx context.Context, args []string) error {
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error { return triggerSchedule(ctx, a, c, args[0], at) })
		},
	})
}

func triggerSchedule(ctx context.Context, a *app.App, c *client.Client, name string, fireTimeFlag scheduleTime) error {
	ctx, cancel := a.CallContext(ctx)
	defer cancel()
	var at time.Time
	if fireTimeFlag.text != "" {
		s, err := c.Schedule(ctx, name, 1)
		if err != nil {
			return err
		}
		if at, err = fireTimeFlag.resolve(s, time.Now()); err != nil {
			return err
		}
	}
	id, err := c.TriggerScheduleAt(ctx, name, at)
	if err != nil {
		return err
	}
	r := submitcmd.Receipt{ID: strconv.FormatUint(id, 10)}
	return a.Printer().PrintObject(r, r.ID, func(w io.Writer) error {
		_, err := fmt.Fprintln(w, r.ID)
		return err
	})
}

// backfillFlags are the flags of `schedule backfill`.
type backfillFlags struct {
	since, until scheduleTime
	dryRun       bool
}

// backfilledRun is the output row for one task of a backfill.
type backfilledRun struct {
	fireTime
	Task string `json:"task,omitempty"`
}

func scheduleBackfillCommand(a *app.App) *cobra.Command {
	f := new(backfillFlags)
	rows := settings.Table{
		{Flag: "since", Arg: "TIME", Required: true, Value: &f.since, Doc: "start of the range; 1h or 2d means that long ago", Example: "2026-01-01"},
		{Flag: "until", Arg: "TIME", Value: &f.until, Doc: "end of the range, which is not included (default now)", Example: "2026-02-01"},
		{Flag: "dry-run", Value: settings.Switch(&f.dryRun), Doc: "show the fire times without submitting tasks"},
	}
	return a.Command(app.Spec{
		Use: "backfill SCHEDULE --since TIME [flags]", Short: "Run a schedule for its fire times in a past range",
		Long: `Submit one task for each of the schedule's fire times in a past range, up to 1,000. Times that
have already run are run again. The tasks run one after another, oldest first, unless the
overlap policy is allow. A time without a zone is in the schedule's time zone.`,
		Example: "  taskraft schedule backfill nightly --since 7d --dry-run\n  taskraft schedule backfill nightly --since 2026-01-01 --until 2026-02-01",
		Rows:    slices.Concat(rows, a.DataRows()), Args: app.ScheduleArgs("taskraft schedule backfill nightly --since 7d", 1),
		Run: func(ctx context.Context, args []string) error {
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error { return backfillSchedule(ctx, a, c, args[0], f) })
		},
	})
}

func backfillSchedule(ctx context.Context, a *app.App, c *client.Client, name string, f *backfillFlags) error {
	ctx, cancel := a.CallContext(ctx)
	defer cancel()
	s, err := c.Schedule(ctx, name, 1)
	if err != nil {
		return err
	}
	b, now := client.Backfill{DryRun: f.dryRun}, time.Now()
	if b.Start, err = f.since.resolve(s, now); err != nil {
		return err
	}
	if b.End, err = f.until.resolve(s, now); err != nil {
		return err
	}
	runs, err := c.BackfillSchedule(ctx, name, b)
	if err != nil {
		return err
	}
	if limit := s.GetSpec().GetTask().GetDeadline().AsDuration(); limit > 0 && len(runs) > 1 {
		a.Warn("the task's deadline includes waiting, so all %d runs must finish within %s: backfill a shorter range if they need longer", len(runs), show.Duration(limit))
	}
	list := show.NewList(a.Printer(), "runs", func(r backfilledRun) string { return cmp.Or(r.Task, r.Time) }, []show.Column[backfilledRun]{
		{Head: "FIRE TIME", Cell: func(r backfilledRun) string { return r.Local }},
		{Head: "TASK", Right: true, Cell: func(r backfilledRun) string { return r.Task }},
	})
	for _, run := range runs {
		if err := list.Add(backfilledRun{newFireTime(s, run.FireTime), phrase.NonZero(run.Task)}); err != nil {
			return err
		}
	}
	if len(runs) == 0 && a.Printer().IsHumanReadable() {
		a.Info("schedule %s has no fire time in this range", name)
	}
	return list.Close()
}

func scheduleHistoryCommand(a *app.App) *cobra.Command {
	return a.Command(app.Spec{
		Use: "history SCHEDULE [flags]", Short: "Show a schedule's unfinished and recent runs, with their outcomes",
		Long: `Show the 20 oldest unfinished runs of a schedule, followed by its 20 most recent finished or
skipped runs. Both are listed newest first. The history remains after retention has removed the
tasks.`,
		Rows: a.DataRows(), Args: scheduleArgs("history", 1),
		Run: func(ctx context.Context, args []string) error {
			return a.WithCall(ctx, func(ctx context.Context, c *client.Client) error {
				s, err := c.Schedule(ctx, args[0], 1)
				if err != nil {
					return err
				}
				return printHistory(a, s)
			})
		},
	})
}

func printHistory(a *app.App, s *taskraftv1.Schedule) error {
	type R = *taskraftv1.ScheduleRun
	now := time.Now()
	task := func(r R) string { return phrase.NonZero(r.GetTask()) }
	list := show.NewList(a.Printer(), "runs", task, []show.Column[R]{
		{Head: "FIRE TIME", Cell: func(r R) string {
			if r.GetFireTime() == nil {
				return "manual"
			}
			return newFireTime(s, r.GetFireTime().AsTime()).Local
		}},
		{Head: "TASK", Right: true, Cell: task},
		{Head: "OUTCOME", Cell: runState},
		{Head: "FINISHED", Right: true, Drop: 1, Cell: func(r R) string { return phrase.Since(now, r.GetFinishTime()) }},
		{Head: "REASON", Cell: runReason},
	})
	active := slices.Clone(s.GetActiveRuns())
	slices.Reverse(active)
	for _, run := range append(active, s.GetHistory()...) {
		if err := list.Add(run); err != nil {
			return err
		}
	}
	switch more := int(s.GetActiveCount()) - len(active); {
	case list.Count() == 0 && a.Printer().IsHumanReadable():
		a.Info("schedule %s has no recorded runs", s.GetName())
	case more > 0:
		a.Info("not shown: %s", phrase.Plural(more, "newer unfinished run"))
	}
	return list.Close()
}

// runState returns the state of the task that a schedule has submitted for one fire time, or
// "skipped" if it submitted none.
func runState(r *taskraftv1.ScheduleRun) string {
	switch {
	case r == nil:
		return ""
	case r.GetTask() == 0:
		return "skipped"
	}
	return r.GetState().String()
}

func runReason(r *taskraftv1.ScheduleRun) string {
	if n := r.GetSkippedCount(); n > 1 {
		return fmt.Sprintf("%s, %d times", r.GetSkipped(), n)
	}
	return cmp.Or(r.GetSkipped(), r.GetError())
}

func describeRunOutcome(r *taskraftv1.ScheduleRun) string {
	if r == nil {
		return ""
	}
	text := fmt.Sprintf("task %d %s at %s", r.GetTask(), r.GetState(), phrase.Timestamp(r.GetFinishTime()))
	if r.GetFireTime() != nil {
		text += ", for " + phrase.Timestamp(r.GetFireTime())
	}
	if r.GetError() != "" {
		text += ": " + show.Clean(r.GetError())
	}
	return text
}
