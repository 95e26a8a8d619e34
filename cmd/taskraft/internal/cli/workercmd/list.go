package workercmd

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/internal/explain/stuck"
	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/worker/command"
)

// newWorkerList returns a table of workers. The extra columns come last, so that the other columns
// keep their positions.
func newWorkerList(a *app.App, extra ...show.Column[*taskraftv1.Worker]) *show.List[*taskraftv1.Worker] {
	now := time.Now()
	type W = *taskraftv1.Worker
	columns := []show.Column[W]{
		{Head: "WORKER", Cell: W.GetWorkerId, Full: true},
		{Head: "STATE", Cell: workerState, Tint: workerColor},
		{Head: "MODE", Drop: 5, Cell: W.GetMode},
		{Head: "QUEUES", Cell: workerQueues},
		{Head: "LABELS", Drop: 4, Cell: func(w W) string { return phrase.LabelText(w.GetLabels()) }},
		{Head: "HAS", Wide: true, Cell: func(w W) string { return strings.Join(quantity.FormatAmounts(w.GetHas()), ",") }},
		{Head: "HELD", Right: true, Cell: slotUsageText},
		{Head: "DONE", Drop: 1, Right: true, Cell: func(w W) string { return ifInSession(w, strconv.FormatUint(w.GetCompletedTotal(), 10)) }},
		{Head: "FAILED", Drop: 2, Right: true, Cell: func(w W) string { return ifInSession(w, strconv.FormatUint(w.GetFailedTotal(), 10)) }},
		{Head: "HEARD", Drop: 3, Right: true, Cell: func(w W) string { return lastContactText(now, w) }},
		{Head: "UP", Drop: 6, Right: true, Cell: func(w W) string { return phrase.Since(now, w.GetOpenTime()) }},
		{Head: "SESSION", Right: true, Wide: true, Cell: func(w W) string { return phrase.NonZero(w.GetSession()) }},
		{Head: "PUSH", Wide: true, Cell: W.GetPush},
		{Head: "BOOT", Wide: true, Cell: W.GetBootId},
		{Head: "HOST", Wide: true, Cell: W.GetHost},
		{Head: "PID", Right: true, Wide: true, Cell: func(w W) string { return phrase.NonZero(uint64(w.GetPid())) }},
		{Head: "VERSION", Drop: 7, Cell: W.GetVersion},
		{Head: "KINDS", Wide: true, Cell: func(w W) string { return strings.Join(w.GetKinds(), ",") }},
		{Head: "PROGRAMS", Wide: true, Cell: func(w W) string { return strings.Join(w.GetPrograms(), ",") }},
	}
	return show.NewList(a.Printer(), "workers", W.GetWorkerId, append(columns, extra...))
}

// stuckColumns returns the columns for stuck slots if any of the workers has one, and nil otherwise.
func stuckColumns(workers []*taskraftv1.Worker) []show.Column[*taskraftv1.Worker] {
	type W = *taskraftv1.Worker
	if !slices.ContainsFunc(workers, func(w W) bool { return stuck.Slots(w) > 0 }) {
		return nil
	}
	return []show.Column[W]{
		{Head: "STUCK", Right: true, Cell: func(w W) string { return phrase.NonZero(uint64(stuck.Slots(w))) }},
		{Head: "STUCK IN", Drop: 3, Cell: stuck.Tasks},
	}
}

// workerState returns the worker's state in lower case, such as "online".
func workerState(w *taskraftv1.Worker) string {
	return strings.ToLower(strings.TrimPrefix(w.GetState().String(), "WORKER_"))
}

func workerColor(w *taskraftv1.Worker) int {
	switch w.GetState() {
	case taskraftv1.WorkerState_WORKER_ONLINE:
		return show.Green
	case taskraftv1.WorkerState_WORKER_AWAY:
		return show.Red
	case taskraftv1.WorkerState_WORKER_DRAINING, taskraftv1.WorkerState_WORKER_DRAINED:
		return show.Yellow
	}
	return show.Faint
}

func workerQueues(w *taskraftv1.Worker) string {
	var out []string
	for _, q := range w.GetQueues() {
		s := q.GetQueue()
		if q.GetWeight() > 1 {
			s += "=" + strconv.FormatUint(uint64(q.GetWeight()), 10)
		}
		out = append(out, s)
	}
	return strings.Join(out, ",")
}

// describeResources describes how much of each of the worker's resources is in use.
func describeResources(w *taskraftv1.Worker) (out []string) {
	for _, name := range slices.Sorted(maps.Keys(w.GetHas())) {
		out = append(out, fmt.Sprintf("%s of %s %s in use", quantity.FormatAmount(w.GetTaken()[name]), quantity.FormatAmount(w.GetHas()[name]), name))
	}
	return out
}

func slotUsageText(w *taskraftv1.Worker) string {
	return ifInSession(w, fmt.Sprintf("%d/%d", w.GetHeld(), w.GetSlots()))
}

// ifInSession returns text if the worker has a session, and "" otherwise.
func ifInSession(w *taskraftv1.Worker, text string) string {
	if w.GetSession() == 0 {
		return ""
	}
	return text
}

// lastContactText formats the time since the worker's last call. For a worker without a session, it
// formats the time since the session closed.
func lastContactText(now time.Time, w *taskraftv1.Worker) string {
	switch {
	case w.GetSession() == 0:
		return phrase.Since(now, w.GetSeenTime())
	case w.GetSilent() == nil:
		return ""
	}
	return show.Duration(max(w.GetSilent().AsDuration(), time.Millisecond))
}

func workerListCommand(a *app.App) *cobra.Command {
	var gone bool
	rows := settings.Table{{Flag: "gone", Value: settings.Switch(&gone), Doc: "include workers whose session closed in the last 24 h"}}
	return a.Command(app.Spec{
		Use: "list [flags]", Short: "List workers with their sessions, slots and counters",
		Example: "  taskraft worker list\n  taskraft worker list -o json |\n    jq -r '.workers[] | select(.held == 0) | .worker_id'",
		Rows:    slices.Concat(rows, a.DataRows()),
		Run: func(ctx context.Context, _ []string) error {
			return a.WithCall(ctx, func(ctx context.Context, c *client.Client) error {
				workers, err := c.Workers(ctx, gone)
				if err != nil {
					return err
				}
				err = app.PrintList(a, newWorkerList(a, stuckColumns(workers)...), workers, "no workers: start one with taskraft worker run")
				warnOfPushErrors(a, workers)
				return err
			})
		},
	})
}

// warnOfPushErrors says below a table which push workers the leader cannot connect to.
func warnOfPushErrors(a *app.App, workers []*taskraftv1.Worker) {
	for _, w := range workers {
		if w.GetPushError() != "" && a.Printer().IsHumanReadable() {
			a.Warn("the leader cannot connect to %s: %s; %s", w.GetPush(), show.Clean(w.GetPushError()), w.GetPushAdvice())
		}
	}
}

func workerGetCommand(a *app.App) *cobra.Command {
	return a.Command(app.Spec{
		Use: "get WORKER [flags]", Short: "Show a worker's session, slots, counters and running tasks",
		Rows: a.DataRows(), Args: workerArgs("get", 1),
		Run: func(ctx context.Context, args []string) error {
			return a.WithCall(ctx, func(ctx context.Context, c *client.Client) error {
				w, err := c.Worker(ctx, args[0])
				if err != nil {
					return err
				}
				return printWorker(a, w)
			})
		},
	})
}

// workerArgs returns a validator for one to maxWorkers worker ids.
func workerArgs(verb string, maxWorkers int) func(*cobra.Command, []string) []settings.Problem {
	form := settings.Match("a worker's id", workerIDPattern)
	return func(_ *cobra.Command, args []string) []settings.Problem {
		if len(args) == 0 {
			return app.MissingArg("WORKER", "taskraft worker "+verb+" w1")
		}
		var bad []settings.Problem
		for i, id := range args {
			switch {
			case i >= maxWorkers:
				bad = append(bad, settings.Problem{Where: "argument WORKER", Problem: "too many", Got: phrase.Quoted(id), Want: phrase.Plural(maxWorkers, "worker"), Do: "remove it"})
			// An IPv6 address in brackets is valid too, because a push worker (one that the leader
			// connects to) may be listed by its address.
			case form(id) != nil && !(strings.HasPrefix(id, "[") && settings.CheckDialAddr(id) == nil):
				bad = append(bad, settings.Problem{Where: "argument WORKER", Problem: "not a valid worker id", Got: phrase.Quoted(id), Want: workerIDPattern, Do: "see taskraft worker list"})
			}
		}
		return bad
	}
}

// printWorker prints the status report of one worker.
func printWorker(a *app.App, w *taskraftv1.Worker) error {
	return a.Printer().PrintObject(w, w.GetWorkerId(), func(out io.Writer) error { return describeWorker(out, w) })
}

func describeWorker(out io.Writer, w *taskraftv1.Worker) error {
	now := time.Now()
	drained := ""
	if w.GetDrained() {
		drained = "yes: no ordinary tasks until taskraft worker drain --undo " + w.GetWorkerId()
	}
	ttl := ""
	if w.GetTtl() != nil {
		ttl = w.GetTtl().AsDuration().String()
	}
	err := show.Fields(out,
		"worker", w.GetWorkerId(),
		"state", workerState(w),
		"drained", drained,
		"mode", w.GetMode(),
		"called at", w.GetPush(),
		"cannot connect", show.Clean(w.GetPushError()),
		"advice", w.GetPushAdvice(),
		"session", phrase.NonZero(w.GetSession()),
		"boot", show.Clean(w.GetBootId()),
		"version", show.Clean(w.GetVersion()),
		"host", show.Clean(w.GetHost()),
		"pid", phrase.NonZero(uint64(w.GetPid())),
		"labels", show.Clean(phrase.LabelText(w.GetLabels())),
		"has", show.Clean(strings.Join(describeResources(w), ", ")),
		"queues", workerQueues(w),
		"kinds", ifInSession(w, joinOrAll(w.GetKinds())),
		"limits", show.Clean(describeLimits(w)),
		"programs", ifInSession(w, describePrograms(w)),
		"app", w.GetApp(),
		"schedules", strings.Join(app.SortedKeys(w.GetSchedules()), ", "),
		"refused", show.Clean(strings.Join(w.GetRefused(), ", ")),
		"ttl", ttl,
		"last heard", withAgoSuffix(lastContactText(now, w)),
		"session since", phrase.Timestamp(w.GetOpenTime()),
		"slots", ifInSession(w, fmt.Sprintf("%d of %d in use", w.GetHeld()+w.GetStuck(), w.GetSlots())),
		"stuck slots", phrase.NonZero(uint64(stuck.Slots(w))),
		"stuck in", show.Clean(stuck.Tasks(w)),
		"tasks", ifInSession(w, fmt.Sprintf("%d assigned, %d completed, %d failed in this session", w.GetAssignedTotal(), w.GetCompletedTotal(), w.GetFailedTotal())),
	)
	if err != nil {
		return err
	}
	for _, t := range w.GetTasks() {
		if err := show.Line(out, 4, "  %s task %d, fence %d, queue %s, kind %q, for %s of %s", t.GetState(), t.GetTask(), t.GetFence(),
			t.GetQueue(), show.Clean(t.GetKind()), phrase.Since(now, t.GetStartTime()),
			show.Duration(t.GetDeadline().AsTime().Sub(t.GetStartTime().AsTime()))); err != nil {
			return err
		}
	}
	return nil
}

// joinOrAll joins the kinds or programs that a worker runs. An empty list means "all".
func joinOrAll(names []string) string {
	if len(names) == 0 {
		return "all"
	}
	return show.Clean(strings.Join(names, ", "))
}

func withAgoSuffix(text string) string {
	if text == "" {
		return ""
	}
	return text + " ago"
}

// describePrograms lists the programs that a worker runs. A worker without a handler for commands runs none.
func describePrograms(w *taskraftv1.Worker) string {
	if len(w.GetKinds()) > 0 && !slices.Contains(w.GetKinds(), command.Kind) {
		return "none"
	}
	return joinOrAll(w.GetPrograms())
}
