package queuecmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cluster/consensus/apply/kindstats"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskview"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/internal/explain/kindtext"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func queueKindsCommand(a *app.App) *cobra.Command {
	var filter client.KindFilter
	rows := settings.Table{{
		Flag: "window", Arg: "DURATION", Default: "1h", Value: settings.Duration(&filter.Window, kindstats.MinWindow, kindstats.MaxWindow),
		Doc: "how far back to look, from 1m to 1h",
	}}
	return a.Command(app.Spec{
		Use: "kinds [QUEUE] [flags]", Short: "Show which kinds of tasks occupy the workers",
		Long: `Show the run time, backlog, rate, failures and latency of each kind of task, in one queue or in
all queues that you may watch. The kind with the most run time comes first.

RUN TIME is how long attempts have occupied worker slots, including attempts that are still
running, and SHARE is the kind's part of all listed run time. RATE counts the attempts that
have ended. The percentiles of run and wait times are approximate: they can be off by up to a
factor of two. All commands have the kind "command".

READY is the kind's backlog now, and LIMIT is the limit that its workers announce.`,
		Example: "  taskraft queue kinds --window 5m    # which job is using the workers now?\n  taskraft queue kinds mail -o wide",
		Rows:    slices.Concat(rows, a.DataRows()),
		Args: func(cmd *cobra.Command, args []string) []settings.Problem {
			if len(args) == 0 {
				return nil
			}
			return app.QueueArgs("kinds", 1)(cmd, args)
		},
		Run: func(ctx context.Context, args []string) error {
			if len(args) > 0 {
				filter.Queue = args[0]
			}
			return a.WithCall(ctx, func(ctx context.Context, c *client.Client) error {
				report, err := c.Kinds(ctx, filter)
				if err != nil {
					return err
				}
				if filter.Queue != "" && len(report.GetKinds()) == 0 {
					if note := taskview.UnknownQueueWarning(ctx, a, c, filter.Queue); note != "" {
						a.Warn("%s", note)
					}
				}
				return printKinds(a, report)
			})
		},
	})
}

// printKinds prints a report. JSON and YAML have the whole report, because its figures cannot be
// read without the time that they cover. The other formats have one line for each kind.
func printKinds(a *app.App, report *taskraftv1.ListKindsResponse) error {
	p := a.Printer()
	if p.Format == show.JSON || p.Format == show.YAML {
		return p.PrintObject(report, "", func(io.Writer) error { return nil })
	}
	if err := app.PrintList(a, newKindList(a), report.GetKinds(), "no attempts have run"); err != nil {
		return err
	}
	if p.IsHumanReadable() {
		a.Info("%s Percentiles (~) are approximate.", kindtext.Coverage(report))
	}
	if report.GetIncomplete() {
		a.Warn("%s", kindtext.Incomplete)
	}
	return nil
}

func newKindList(a *app.App) *show.List[*taskraftv1.KindStats] {
	type K = *taskraftv1.KindStats
	number := func(head string, drop int, get func(K) uint64) show.Column[K] {
		return show.Column[K]{Head: head, Right: true, Drop: drop, Cell: func(k K) string { return strconv.FormatUint(get(k), 10) }}
	}
	duration := func(head string, drop int, get func(K) *durationpb.Duration) show.Column[K] {
		return show.Column[K]{Head: head, Right: true, Drop: drop, Cell: func(k K) string { return kindDuration(get(k)) }}
	}
	failures := number("FAILURES", 0, K.GetFailures)
	failures.Tint = func(k K) int { return int(min(k.GetFailures(), 1)) * show.Red }
	name := func(k K) string { return fmt.Sprintf("%s/%s", kindtext.Queue(k), show.Clean(kindtext.Kind(k))) }
	return show.NewList(a.Printer(), "kinds", name, []show.Column[K]{
		{Head: "QUEUE", Room: 12, Cell: kindtext.Queue},
		{Head: "KIND", Room: 20, Cell: kindtext.Kind},
		duration("RUN TIME", 0, K.GetRunTime),
		{Head: "SHARE", Right: true, Cell: kindtext.Share},
		number("RUNNING", 0, K.GetRunning),
		number("STUCK", 1, K.GetStuck),
		{Head: "RATE", Right: true, Drop: 1, Cell: kindtext.Rate},
		failures,
		duration("~RUN P50", 4, func(k K) *durationpb.Duration { return k.GetRun().GetP50() }),
		duration("~RUN P95", 2, func(k K) *durationpb.Duration { return k.GetRun().GetP95() }),
		app.Wide(duration("~RUN P99", 0, func(k K) *durationpb.Duration { return k.GetRun().GetP99() })),
		duration("~WAIT P50", 5, func(k K) *durationpb.Duration { return k.GetWait().GetP50() }),
		duration("~WAIT P95", 3, func(k K) *durationpb.Duration { return k.GetWait().GetP95() }),
		app.Wide(duration("~WAIT P99", 0, func(k K) *durationpb.Duration { return k.GetWait().GetP99() })),
		app.Wide(number("ATTEMPTS", 0, K.GetAttempts)),
		app.Wide(number("SUCCEEDED", 0, K.GetSucceeded)),
		app.Wide(number("LOST", 0, K.GetLost)),
		app.Wide(duration("LONGEST RUNNING", 0, K.GetLongestRunning)),
		number("READY", 0, K.GetReady),
		{Head: "LIMIT", Drop: 1, Cell: func(k K) string { return cmp.Or(kindtext.Limit(k), "-") }},
		{Head: "HELD BY", Drop: 2, Cell: func(k K) string { return cmp.Or(k.GetHeldBy(), "-") }},
	})
}

// kindDuration formats a duration for a cell. It distinguishes a measured 0 from a missing value.
func kindDuration(d *durationpb.Duration) string {
	if d != nil && d.AsDuration() < time.Microsecond {
		return "0s"
	}
	return show.Duration(d.AsDuration())
}
