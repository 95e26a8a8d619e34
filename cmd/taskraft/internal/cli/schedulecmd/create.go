package schedulecmd

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cluster/cron"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/submitcmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// scheduleFlags are the flags of `schedule create`.
type scheduleFlags struct {
	submitcmd.Flags
	name             string
	cron, zone       string
	misfire, overlap string
	maxMisfires      int
	jitter           time.Duration
	start, end       time.Time
	runAtCreate      bool
	replace, paused  bool
}

func (f *scheduleFlags) rows() settings.Table {
	rows := settings.Table{
		{
			Flag: "cron", Arg: "RULE", Whole: true, Doc: "cron expression: minute hour day-of-month month day-of-week; or @hourly, @daily, @every 90s", Example: "30 2 * * MON-FRI",
			Value: settings.Text(&f.cron, func(s string) error { _, _, err := cron.Normalize(s, ""); return toInvalidSetting(err) }),
		},
		{
			Flag: "time-zone", Arg: "ZONE", Doc: "time zone of the cron expression (default UTC)", Example: "Europe/Berlin",
			Value: zoneValue{&f.zone},
		},
		{
			Flag: "misfire", Arg: "POLICY", Value: settings.Text(&f.misfire, settings.OneOf("last", "skip", "all")),
			Doc: "how to handle fire times missed by more than 30s while there was no leader: last, skip or all (default last)",
		},
		{Flag: "max-misfires", Arg: "N", Value: settings.Int(&f.maxMisfires, 1, 1000, nil), Doc: "with --misfire all: run at most the N most recent missed times (default 10)"},
		{
			Flag: "overlap", Arg: "POLICY", Value: settings.Text(&f.overlap, settings.OneOf("latest", "allow", "skip", "queue", "cancel_old")),
			Doc: "what to do if the previous task has not finished: latest, queue, skip, cancel_old or allow (default latest, or queue with --misfire all)",
		},
		{Flag: "jitter", Arg: "DURATION", Value: settings.Duration(&f.jitter, 0, 24*time.Hour), Doc: "delay each run by a random duration below this one", Example: "5m"},
		{Flag: "start", Arg: "TIME", Value: settings.Time(&f.start), Doc: "do not fire before this time; the intervals of @every count from it", Example: "2030-01-01T00:00:00Z"},
		{Flag: "end", Arg: "TIME", Value: settings.Time(&f.end), Doc: "fire only before this time", Example: "2030-02-01T00:00:00Z"},
		{Flag: "run-at-create", Value: settings.Switch(&f.runAtCreate), Doc: "also submit the task now, if the schedule is new"},
		{Flag: "replace", Value: settings.Switch(&f.replace), Doc: "update the schedule if it already exists; a paused schedule stays paused"},
		{Flag: "paused", Value: settings.Switch(&f.paused), Doc: "create the schedule paused"},
	}
	return append(rows, f.ScheduleRows()...)
}

// zoneValue parses the name of a time zone.
type zoneValue struct{ p *string }

func (v zoneValue) Set(texts []string) error {
	name, err := cron.NormalizeZone(texts[0])
	if err != nil {
		return toInvalidSetting(err)
	}
	*v.p = name
	return nil
}

func (v zoneValue) String() string { return *v.p }

// toInvalidSetting converts an error from package cron to a *settings.Invalid. It returns nil for
// nil.
func toInvalidSetting(err error) error {
	if err == nil {
		return nil
	}
	problem, want, _ := strings.Cut(err.Error(), ", want ")
	return &settings.Invalid{Problem: problem, Want: want}
}

func scheduleCreateCommand(a *app.App) *cobra.Command {
	f := new(scheduleFlags)
	return a.Command(app.Spec{
		Use: "create SCHEDULE --cron RULE [flags] [-- PROGRAM ARG…]", Short: "Create a cron schedule and show its next five fire times",
		Long: `Create a cron schedule. At each fire time the cluster submits one task, and never more than
one, even if masters fail. Creating an identical schedule again is not an error. A paused
schedule stays paused, even with --replace, until you run taskraft schedule resume.

By default, one run executes at a time, and at most one waits, with the latest fire time. If
workers declare the schedule, --replace changes only the settings that you give, and lasts
until their declaration changes.

Daylight saving time: a time that the clocks skip fires once, right after the gap, and a
time that occurs twice fires once. Expressions that match every hour follow elapsed time
instead.

Each task records its schedule and nominal fire time. A command receives them in the
environment variables TASKRAFT_SCHEDULE and TASKRAFT_FIRE_TIME.`,
		Example: `  taskraft schedule create nightly --cron '30 2 * * *' \
    --time-zone Europe/Berlin -- /usr/local/bin/backup
  taskraft schedule create poll --cron '@every 30s' --overlap skip \
    --queue feeds --kind poll`,
		Rows: slices.Concat(f.rows(), a.DataRows()), Queue: &f.Queue, Args: f.checkArgs, Check: f.check,
		Run: func(ctx context.Context, _ []string) error {
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error { return createSchedule(ctx, a, c, f) })
		},
	})
}

// checkArgs validates and stores the schedule's name, and the program that follows --.
func (f *scheduleFlags) checkArgs(cmd *cobra.Command, args []string) []settings.Problem {
	dash := cmd.ArgsLenAtDash()
	names := args
	if dash >= 0 {
		names = args[:dash]
	}
	out := app.ScheduleArgs("taskraft schedule create nightly --cron @daily -- date", 1)(cmd, names)
	f.name = strings.Join(names, " ")
	if dash >= 0 {
		out = append(out, f.SetProgram(args[dash:])...)
	}
	return out
}

func (f *scheduleFlags) check() []settings.Problem {
	out := f.Flags.Check()
	if f.cron == "" {
		out = append(out, settings.Problem{Where: "--cron", Problem: "missing", Want: "a cron expression", Do: "for example --cron '30 2 * * *'"})
	}
	if rule, zone, err := cron.Normalize(f.cron, f.zone); err == nil {
		f.cron, f.zone = rule, zone
	} else if f.cron != "" && f.zone != "" {
		out = append(out, settings.Problem{Where: "--time-zone", Problem: err.Error(), Got: phrase.Quoted(f.zone), Do: "remove one of them"})
	}
	if f.maxMisfires != 0 && f.misfire != "all" {
		out = append(out, settings.Problem{Where: "--max-misfires", Problem: "given without --misfire all", Want: "--misfire all", Do: "add --misfire all, or remove this flag"})
	}
	return out
}

func createSchedule(ctx context.Context, a *app.App, c *client.Client, f *scheduleFlags) error {
	t, err := submitcmd.BuildTask(a, &f.Flags)
	if err != nil {
		return err
	}
	ctx, cancel := a.CallContext(ctx)
	defer cancel()
	s := client.Schedule{
		Name: f.name, Cron: f.cron, TimeZone: f.zone, Task: t, MaxMisfires: f.maxMisfires, Replace: f.replace, KeepOwner: f.replace, Paused: f.paused, Jitter: f.jitter,
		Start: f.start, End: f.end, RunAtCreate: f.runAtCreate,
		Misfire: taskraftv1.MisfirePolicy(taskraftv1.MisfirePolicy_value["MISFIRE_"+strings.ToUpper(f.misfire)]),
		Overlap: taskraftv1.OverlapPolicy(taskraftv1.OverlapPolicy_value["OVERLAP_"+strings.ToUpper(f.overlap)]),
	}
	if f.replace {
		if err := completeEdit(ctx, c, &s); err != nil {
			return err
		}
	}
	r, err := c.CreateSchedule(ctx, s)
	if err != nil {
		return err
	}
	if r.Existing && a.Printer().IsHumanReadable() {
		a.Info("schedule %s already exists with the same definition", f.name)
	}
	if r.Schedule.GetPaused() && !f.paused && a.Printer().IsHumanReadable() {
		a.Info("it stays paused until you run taskraft schedule resume %s", f.name)
	}
	return printSchedule(a, r.Schedule)
}
