package schedulecmd

import (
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
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/fanout"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskview"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Command returns `taskraft schedule`.
func Command(a *app.App) *cobra.Command {
	return a.Group("schedule", "Manage cron schedules (periodic tasks)",
		scheduleCreateCommand(a), scheduleApplyCommand(a), scheduleListCommand(a), scheduleGetCommand(a), scheduleNextCommand(a), scheduleHistoryCommand(a),
		schedulePauseResumeCommand(a, "pause", "Pause schedules; tasks already submitted continue", (*client.Client).PauseSchedule),
		schedulePauseResumeCommand(a, "resume", "Resume paused schedules from the current time", (*client.Client).ResumeSchedule),
		scheduleTriggerCommand(a), scheduleBackfillCommand(a), scheduleDeleteCommand(a))
}

// newScheduleList returns a table of schedules. Its OUTCOME column queries the masters for outcomes
// that the listed schedules do not include.
func newScheduleList(ctx context.Context, a *app.App, c *client.Client) *show.List[*taskraftv1.Schedule] {
	now := time.Now()
	type S = *taskraftv1.Schedule
	number := func(head string, get func(S) uint64) show.Column[S] {
		return show.Column[S]{Head: head, Right: true, Wide: true, Cell: func(s S) string { return strconv.FormatUint(get(s), 10) }}
	}
	lookupsEnabled := true // false once a lookup has timed out
	outcome := func(s S) string {
		ctx, cancel := a.CallContext(ctx)
		defer cancel()
		if !lookupsEnabled {
			cancel()
		}
		text := lastTaskOutcome(ctx, c, s)
		lookupsEnabled = ctx.Err() == nil
		return text
	}
	return show.NewList(a.Printer(), "schedules", S.GetName, []show.Column[S]{
		{Head: "SCHEDULE", Cell: S.GetName},
		{Head: "CRON", Cell: func(s S) string { return s.GetSpec().GetCron() }},
		{Head: "ZONE", Drop: 2, Cell: func(s S) string { return orUTC(s.GetSpec().GetTimeZone()) }},
		{Head: "PAUSED", Drop: 1, Cell: func(s S) string { return phrase.YesNo(s.GetPaused()) }, Tint: func(S) int { return show.Yellow }},
		{Head: "NEXT", Right: true, Cell: func(s S) string { return untilNextText(now, s) }},
		{Head: "LAST", Drop: 4, Right: true, Cell: func(s S) string { return phrase.Since(now, s.GetLastTime()) }},
		{Head: "LAST TASK", Drop: 5, Right: true, Cell: func(s S) string { return phrase.NonZero(s.GetLastTask()) }},
		{Head: "OUTCOME", Drop: 3, Cell: outcome},
		{Head: "FIRED", Drop: 3, Right: true, Cell: func(s S) string { return strconv.FormatUint(s.GetFiredTotal(), 10) }},
		number("MISFIRES", S.GetMisfiresTotal), number("OVERLAPS", S.GetOverlapsTotal), number("REFUSED", S.GetRefusedTotal),
		{Head: "QUEUE", Wide: true, Cell: func(s S) string { return s.GetSpec().GetTask().GetQueue() }},
		{Head: "OWNER", Wide: true, Cell: ownerText},
		{Head: "APP", Wide: true, Cell: S.GetApp},
	})
}

func ownerText(s *taskraftv1.Schedule) string {
	if s.GetOwnerRemoved() {
		return "(removed)"
	}
	return s.GetOwner()
}

func orUTC(zone string) string {
	if zone == "" {
		return "UTC"
	}
	return zone
}

// untilNextText describes the time until a schedule fires next.
func untilNextText(now time.Time, s *taskraftv1.Schedule) string {
	switch next := s.GetNextTimes(); {
	case len(next) > 0:
		if d := next[0].AsTime().Sub(now).Truncate(time.Second); d > 0 {
			return "in " + show.Duration(d)
		}
		return "now"
	case s.GetDormantSince() != nil:
		return "dormant"
	case s.GetPaused():
		return ""
	case s.GetSpec().GetEndTime() != nil:
		return "ended"
	}
	return "never"
}

// appText names the application that owns a schedule, if any.
func appText(s *taskraftv1.Schedule) string {
	if s.GetApp() == "*" {
		return "* (the workers that run its task)"
	}
	return s.GetApp()
}

// dormancyText describes a dormant schedule, and returns "" for any other.
func dormancyText(s *taskraftv1.Schedule) string {
	since := s.GetDormantSince()
	if since == nil {
		return ""
	}
	return "since " + phrase.Timestamp(since) + ", because no worker declares it; it is deleted after 7 days"
}

func scheduleListCommand(a *app.App) *cobra.Command {
	return a.Command(app.Spec{
		Use: "list [flags]", Short: "List schedules with their next fire time", Rows: a.DataRows(),
		Run: func(ctx context.Context, _ []string) error {
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				schedules, err := listSchedules(ctx, a, c)
				if err != nil {
					return err
				}
				return app.PrintList(a, newScheduleList(ctx, a, c), schedules, "no schedules: see taskraft schedule create --help")
			})
		},
	})
}

func scheduleGetCommand(a *app.App) *cobra.Command {
	return a.Command(app.Spec{
		Use: "get SCHEDULE [flags]", Short: "Show a schedule's cron expression, task and counters",
		Rows: a.DataRows(), Args: scheduleArgs("get", 1),
		Run: func(ctx context.Context, args []string) error {
			return a.WithCall(ctx, func(ctx context.Context, c *client.Client) error {
				s, err := c.Schedule(ctx, args[0], 0)
				if err != nil {
					return err
				}
				return printSchedule(a, s)
			})
		},
	})
}

func scheduleNextCommand(a *app.App) *cobra.Command {
	var count int
	rows := settings.Table{{Flag: "count", Arg: "N", Default: "5", Value: settings.Int(&count, 1, 100, nil), Doc: "number of fire times to show"}}
	return a.Command(app.Spec{
		Use: "next SCHEDULE [flags]", Short: "Show when a schedule fires next",
		Example: "  taskraft schedule next nightly --count 10",
		Rows:    slices.Concat(rows, a.DataRows()), Args: scheduleArgs("next", 1),
		Run: func(ctx context.Context, args []string) error {
			return a.WithCall(ctx, func(ctx context.Context, c *client.Client) error {
				s, err := c.Schedule(ctx, args[0], count)
				if err != nil {
					return err
				}
				return printTimes(a, s)
			})
		},
	})
}

// fireTime is a fire time for output, in UTC and in the schedule's time zone.
type fireTime struct {
	Time  string `json:"time"`
	Local string `json:"local"`
}

// nextFireTimes returns the upcoming fire times of a schedule.
func nextFireTimes(s *taskraftv1.Schedule) []fireTime {
	var out []fireTime
	for _, at := range s.GetNextTimes() {
		out = append(out, newFireTime(s, at.AsTime()))
	}
	return out
}

func newFireTime(s *taskraftv1.Schedule, at time.Time) fireTime {
	return fireTime{at.UTC().Format(time.RFC3339), at.In(scheduleZone(s)).Format("Mon 2006-01-02 15:04:05 MST")}
}

func scheduleZone(s *taskraftv1.Schedule) *time.Location {
	zone, err := cron.LoadZone(s.GetSpec().GetTimeZone())
	if err != nil {
		return time.UTC
	}
	return zone
}

func printTimes(a *app.App, s *taskraftv1.Schedule) error {
	list := show.NewList(a.Printer(), "times", func(t fireTime) string { return t.Time }, []show.Column[fireTime]{
		{Head: "NEXT", Cell: func(t fireTime) string { return t.Local }},
		{Head: "UTC", Cell: func(t fireTime) string { return t.Time }},
	})
	for _, t := range nextFireTimes(s) {
		if err := list.Add(t); err != nil {
			return err
		}
	}
	if list.Count() == 0 && a.Printer().IsHumanReadable() {
		cause := "its cron expression matches no future time"
		switch {
		case s.GetDormantSince() != nil:
			cause = "it is dormant, because no worker declares it"
		case s.GetPaused():
			cause = "it is paused"
		case s.GetSpec().GetEndTime() != nil:
			cause = "no fire time is left before its end"
		}
		a.Info("schedule %s does not fire: %s", s.GetName(), cause)
	}
	return list.Close()
}

func printSchedule(a *app.App, s *taskraftv1.Schedule) error {
	return a.Printer().PrintObject(s, s.GetName(), func(w io.Writer) error { return DescribeSchedule(w, s) })
}

// DescribeSchedule writes the details that `schedule get` shows.
func DescribeSchedule(w io.Writer, s *taskraftv1.Schedule) error {
	spec := s.GetSpec()
	misfire := strings.ToLower(strings.TrimPrefix(spec.GetMisfire().String(), "MISFIRE_"))
	if n := spec.GetMaxMisfires(); n > 0 {
		misfire += fmt.Sprintf(", at most %d", n)
	}
	newest, finishedLast := newestFinishedRun(s), ""
	if newest != s.GetLastRun() {
		finishedLast = describeRunOutcome(s.GetLastRun())
	}
	pairs := []string{
		"schedule", s.GetName(),
		"cron", show.Clean(spec.GetCron()) + " in " + show.Clean(orUTC(spec.GetTimeZone())),
		"paused", phrase.YesNo(s.GetPaused()),
		"dormant", dormancyText(s),
		"start", phrase.Timestamp(spec.GetStartTime()),
		"end", phrase.Timestamp(spec.GetEndTime()),
		"run at create", phrase.YesNo(spec.GetRunAtCreate()),
		"misfires", misfire,
		"overlap", strings.ToLower(strings.TrimPrefix(spec.GetOverlap().String(), "OVERLAP_")),
		"jitter", taskview.FormatDuration(spec.GetJitter()),
		"owner", ownerText(s),
		"app", appText(s),
		"created", phrase.Timestamp(s.GetCreateTime()),
		"changed", fmt.Sprintf("%s, version %d", phrase.Timestamp(s.GetUpdateTime()), s.GetVersion()),
		"fired", fmt.Sprintf("%d, %d skipped for overlap, %d rejected, %s with skipped misfires", s.GetFiredTotal(), s.GetOverlapsTotal(), s.GetRefusedTotal(), phrase.Plural(int(s.GetMisfiresTotal()), "outage")),
		"last time", phrase.Timestamp(s.GetLastTime()),
		"last task", phrase.NonZero(s.GetLastTask()),
		"last outcome", describeRunOutcome(newest),
		"finished last", finishedLast,
		"unfinished runs", phrase.NonZero(s.GetActiveCount()),
		"last refusal", show.Clean(s.GetLastRefusal()),
	}
	for _, t := range nextFireTimes(s) {
		pairs = append(pairs, "next", t.Local)
	}
	return show.Fields(w, append(pairs, taskview.SpecFields(spec.GetTask())...)...)
}

// scheduleArgs returns an argument check that accepts 1 to maxCount schedule names.
func scheduleArgs(verb string, maxCount int) func(*cobra.Command, []string) []settings.Problem {
	return app.ScheduleArgs("taskraft schedule "+verb+" nightly", maxCount)
}

func schedulePauseResumeCommand(a *app.App, verb, short string, apply func(*client.Client, context.Context, string) (*taskraftv1.Schedule, error)) *cobra.Command {
	return a.Command(app.Spec{
		Use: verb + " SCHEDULE… [flags]", Short: short, Rows: a.DataRows(), Args: scheduleArgs(verb, 1000),
		Run: func(ctx context.Context, args []string) error {
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				list := newScheduleList(ctx, a, c)
				err := fanout.Calls[string, *taskraftv1.Schedule]{
					Call: fanout.WithTimeout(a, func(ctx context.Context, name string) (*taskraftv1.Schedule, error) { return apply(c, ctx, name) }),
					Report: func(_ string, s *taskraftv1.Schedule, err error) error {
						if err != nil {
							return err
						}
						return list.Add(s)
					},
				}.Run(ctx, a, slices.Values(args))
				return list.CloseAfter(err)
			})
		},
	})
}

func scheduleDeleteCommand(a *app.App) *cobra.Command {
	return a.Command(app.Spec{
		Use: "delete SCHEDULE… [flags]", Short: "Delete schedules; tasks already submitted continue",
		Rows: a.Config.ClientRows(), Args: scheduleArgs("delete", 1000),
		Run: func(ctx context.Context, args []string) error {
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				return fanout.WithoutResult(a, c.DeleteSchedule, func(name string, err error) error {
					if err == nil {
						a.Info("schedule %s deleted", name)
					}
					return err
				}).Run(ctx, a, slices.Values(args))
			})
		},
	})
}
