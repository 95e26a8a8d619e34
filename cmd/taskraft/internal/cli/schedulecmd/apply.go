package schedulecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/fanout"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/submitcmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/rpc"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// The results of applying a schedule.
const (
	resultCreated   = "created"
	resultUpdated   = "updated"
	resultUnchanged = "unchanged"
	resultDeleted   = "deleted"
)

// appliedSchedule is the output row for a schedule that was applied or deleted.
type appliedSchedule struct {
	Schedule string `json:"schedule"`
	Result   string `json:"result"`
	Cron     string `json:"cron"`
	TimeZone string `json:"time_zone"`
	Paused   bool   `json:"paused"`
	Next     string `json:"next,omitempty"`
}

func scheduleApplyCommand(a *app.App) *cobra.Command {
	var files []string
	var dryRun, prune bool
	var prefix string
	rows := settings.Table{
		{Flag: "file", Short: "f", Arg: "FILE|-", List: true, Whole: true, Required: true, Value: settings.Paths(&files), Doc: "file of schedules in JSON, YAML, CSV or TSV; may be repeated", Example: "schedules.yaml"},
		{Flag: "prune", Value: settings.Switch(&prune), Doc: "delete the schedules that are not in the files and belong to no application"},
		{Flag: "prefix", Arg: "TEXT", Value: settings.Text(&prefix, settings.Match("the start of a schedule's name", app.ScheduleNamePattern)), Doc: "with --prune: delete only schedules whose names start with this text", Example: "billing-"},
		dryRunRow(&dryRun),
	}
	return a.Command(app.Spec{
		Use: "apply -f FILE [flags]", Short: "Create or update schedules from files",
		Long: `Create or update the schedules described in files. Missing schedules are created, changed
schedules are updated, and all others are left alone, so the command is safe to repeat. If
the files contain an error, or your token lacks a role for one of their queues, nothing is
changed. If the masters reject a schedule for another reason, the command stops and lists
the schedules that it has applied. In a long file, some of them may follow the rejected one.

A schedule has the keys name, cron or every, time_zone, misfire, max_misfires, overlap, jitter,
start_time, end_time, run_at_create and paused. Put the task's keys next to them or under the
key task. You can also apply the output of taskraft schedule list -o yaml. A schedule that
workers declare stays theirs, and keeps the change until their declaration changes.

--prune deletes all other schedules, except those that workers have declared. Limit it
with --prefix, and preview it with --dry-run.

A paused schedule stays paused until you run taskraft schedule resume.`,
		Example: "  taskraft schedule apply -f schedules.yaml --dry-run\n  taskraft schedule apply -f billing.yaml --prune --prefix billing-\n  taskraft schedule list -o yaml |\n    taskraft --masters other:7400 schedule apply -f -",
		Rows:    slices.Concat(rows, a.DataRows()),
		Check: func() []settings.Problem {
			if prefix != "" && !prune {
				return []settings.Problem{{Where: "--prefix", Problem: "given without --prune", Want: "--prune", Do: "add --prune, or remove this flag"}}
			}
			return nil
		},
		Run: func(ctx context.Context, _ []string) error {
			inputs, closeAll, err := submitcmd.OpenInputs(a, files)
			if err != nil {
				return err
			}
			defer closeAll()
			var all []fileSchedule
			for _, in := range inputs {
				r, err := in.Read()
				if err != nil {
					return err
				}
				more, err := readSchedules(r, in.Name)
				if err != nil {
					return err
				}
				all = append(all, more...)
			}
			specs, err := checkSchedules(all)
			if err != nil {
				return err
			}
			if prune && len(all) == 0 && prefix == "" {
				return exit.With(exit.Usage, "{same} --prefix TEXT", "the files contain no schedule, so --prune would delete all schedules")
			}
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				change := scheduleChange{apply: all, specs: specs, dryRun: dryRun}
				if prune {
					existing, err := listSchedules(ctx, a, c)
					if err != nil {
						return err
					}
					change.remove = slices.DeleteFunc(schedulesNotIn(existing, all), func(s *taskraftv1.Schedule) bool {
						return s.GetApp() != "" || !strings.HasPrefix(s.GetName(), prefix)
					})
				}
				return changeSchedules(ctx, a, c, change)
			})
		},
	})
}

func dryRunRow(p *bool) *settings.Row {
	return &settings.Row{Flag: "dry-run", Value: settings.Switch(p), Doc: "show what would be created, updated and deleted without changing anything"}
}

func listSchedules(ctx context.Context, a *app.App, c *client.Client) ([]*taskraftv1.Schedule, error) {
	ctx, cancel := a.CallContext(ctx)
	defer cancel()
	return c.Schedules(ctx)
}

// schedulesNotIn returns the existing schedules whose names are not in the files.
func schedulesNotIn(existing []*taskraftv1.Schedule, files []fileSchedule) []*taskraftv1.Schedule {
	names := make(map[string]bool)
	for _, s := range files {
		names[s.Name] = true
	}
	return slices.DeleteFunc(slices.Clone(existing), func(s *taskraftv1.Schedule) bool { return names[s.GetName()] })
}

// scheduleChange describes the changes that a command makes to the cluster's schedules.
type scheduleChange struct {
	apply  []fileSchedule
	specs  []*taskraftv1.ScheduleSpec // parallel to apply, as returned by checkSchedules
	remove []*taskraftv1.Schedule
	dryRun bool
}

// forEach calls call for each schedule to apply, and passes the results to report in order.
func (change scheduleChange) forEach[R any](
	ctx context.Context, a *app.App, readOnly bool, call func(context.Context, int) (R, error), report func(int, R, error) error,
) error {
	indexes := make(map[string]int)
	var names []string
	for i, s := range change.apply {
		indexes[s.Name] = i
		names = append(names, s.Name)
	}
	return fanout.Calls[string, R]{
		ReadOnly: readOnly,
		Call:     fanout.WithTimeout(a, func(ctx context.Context, name string) (R, error) { return call(ctx, indexes[name]) }),
		Report:   func(name string, result R, err error) error { return report(indexes[name], result, err) },
	}.Run(ctx, a, slices.Values(names))
}

// changeSchedules applies the schedules, and prints the result of each. It deletes schedules only
// after all others have been applied.
func changeSchedules(ctx context.Context, a *app.App, c *client.Client, change scheduleChange) error {
	if err := checkPermissions(ctx, a, c, change); err != nil {
		return err
	}
	w := submitcmd.Warnings{App: a}
	defer w.PrintSummary()
	list := newAppliedList(a, change.dryRun)
	apply := func(ctx context.Context, i int) (appliedSchedule, error) {
		if change.dryRun {
			return previewSchedule(ctx, c, change.apply[i], change.specs[i])
		}
		return applySchedule(ctx, c, change.apply[i])
	}
	err := change.forEach(ctx, a, change.dryRun, apply, func(i int, row appliedSchedule, err error) error {
		s := change.apply[i]
		w.Add(s.location, s.warnings)
		if e, ok := errors.AsType[*client.Error](err); ok {
			f := *exit.Classify(err)
			f.Err = s.location.WrapError(e)
			return &f
		}
		if err != nil {
			return err
		}
		return list.Add(row)
	})
	if err != nil && list.Count() > 0 && !change.dryRun {
		a.Warn("stopped after %d of %s: fix the error and run the command again", list.Count(), phrase.Plural(len(change.apply), "schedule"))
	}
	if err == nil {
		err = pruneSchedules(ctx, a, c, change, list)
	}
	if err == nil && change.dryRun {
		defer a.Info("this was a dry run: nothing was changed")
	}
	return errors.Join(err, list.Close())
}

// pruneSchedules deletes the schedules that the change removes, and adds them to list.
func pruneSchedules(ctx context.Context, a *app.App, c *client.Client, change scheduleChange, list *show.List[appliedSchedule]) error {
	rows := make(map[string]appliedSchedule)
	var names []string
	for _, s := range change.remove {
		row := appliedRow(s, resultDeleted)
		row.Next = ""
		rows[s.GetName()] = row
		names = append(names, s.GetName())
	}
	remove := func(ctx context.Context, name string) error {
		if change.dryRun {
			return nil
		}
		return c.DeleteSchedule(ctx, name)
	}
	return fanout.WithoutResult(a, remove, func(name string, err error) error {
		if err != nil && !isScheduleNotFound(err) {
			return err
		}
		return list.Add(rows[name])
	}).Run(ctx, a, slices.Values(names))
}

func isScheduleNotFound(err error) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && e.Reason == reason.ScheduleNotFound
}

// checkSchedules validates the schedules, and returns their specs in the normalized form that the
// masters store. It stops at the first error.
func checkSchedules(all []fileSchedule) ([]*taskraftv1.ScheduleSpec, error) {
	specs := make([]*taskraftv1.ScheduleSpec, len(all))
	names := make(map[string]submitcmd.Location)
	for i, s := range all {
		if s.Name == "" {
			return nil, s.location.UsageError(errors.New("name: missing"), applyHelp)
		}
		if s.Cron == "" {
			return nil, s.location.UsageError(errors.New("cron: missing, want a cron expression like 30 2 * * *, or every with a duration"), applyHelp)
		}
		if first, duplicate := names[s.Name]; duplicate {
			return nil, s.location.UsageError(fmt.Errorf("name: %s is defined twice, first in %s", s.Name, first), applyHelp)
		}
		names[s.Name] = s.location
		var err error
		if specs[i], err = rpc.CheckSchedule(s.Name, s.Spec()); err != nil {
			return nil, s.location.UsageError(err, applyHelp)
		}
	}
	return specs, nil
}

func newAppliedList(a *app.App, dryRun bool) *show.List[appliedSchedule] {
	result := func(r appliedSchedule) string {
		if dryRun && r.Result != resultUnchanged {
			return "would be " + r.Result
		}
		return r.Result
	}
	return show.NewList(a.Printer(), "schedules", func(r appliedSchedule) string { return r.Schedule }, []show.Column[appliedSchedule]{
		{Head: "SCHEDULE", Cell: func(r appliedSchedule) string { return r.Schedule }},
		{Head: "RESULT", Cell: result},
		{Head: "CRON", Cell: func(r appliedSchedule) string { return r.Cron }},
		{Head: "ZONE", Cell: func(r appliedSchedule) string { return orUTC(r.TimeZone) }},
		{Head: "PAUSED", Cell: func(r appliedSchedule) string { return phrase.YesNo(r.Paused) }, Tint: func(appliedSchedule) int { return show.Yellow }},
		{Head: "NEXT", Cell: func(r appliedSchedule) string { return r.Next }},
	})
}

func applySchedule(ctx context.Context, c *client.Client, s fileSchedule) (appliedSchedule, error) {
	r, err := c.CreateSchedule(ctx, s.Schedule)
	if err != nil {
		return appliedSchedule{}, err
	}
	result := resultUpdated
	switch {
	case r.Existing:
		result = resultUnchanged
	case r.Schedule.GetCreateTime().AsTime().Equal(r.Schedule.GetUpdateTime().AsTime()):
		result = resultCreated
	}
	return appliedRow(r.Schedule, result), nil
}

func appliedRow(s *taskraftv1.Schedule, result string) appliedSchedule {
	row := appliedSchedule{Schedule: s.GetName(), Result: result, Cron: s.GetSpec().GetCron(), TimeZone: s.GetSpec().GetTimeZone(), Paused: s.GetPaused()}
	if next := s.GetNextTimes(); len(next) > 0 {
		row.Next = next[0].AsTime().Format(time.RFC3339)
	}
	return row
}

// previewSchedule returns the result that applySchedule would have, without changing anything.
func previewSchedule(ctx context.Context, c *client.Client, s fileSchedule, spec *taskraftv1.ScheduleSpec) (appliedSchedule, error) {
	want := &taskraftv1.Schedule{Name: s.Name, Spec: spec, Paused: s.Paused}
	existing, err := c.Schedule(ctx, s.Name, 1)
	if isScheduleNotFound(err) {
		return appliedRow(want, resultCreated), nil
	}
	if err != nil {
		return appliedSchedule{}, err
	}
	spec.Overlap = rpc.ResolveOverlap(spec, existing.GetSpec())
	if proto.Equal(existing.GetSpec(), spec) && (existing.GetPaused() || !s.Paused) && !existing.GetOwnerRemoved() {
		return appliedRow(existing, resultUnchanged), nil
	}
	want.Paused = want.GetPaused() || existing.GetPaused()
	return appliedRow(want, resultUpdated), nil
}
