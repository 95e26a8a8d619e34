package runs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskarg"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskview"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	// collectWindow is how many tasks Collect waits for at a time. It bounds the number of results
	// in memory.
	collectWindow = 2000
	// maxListedFailures is how many failed tasks a summary names.
	maxListedFailures = 20
)

// CollectFlags controls how the output of a batch is collected.
type CollectFlags struct {
	Ordered, Tag, Quiet bool
	Results             string
	MaxFailures         int
	Drain               bool   // at MaxFailures, let the running tasks finish
	Queue               string // the tasks' queue; required if Drain is set
	Live                bool   // print lines while the tasks run
	Logs                bool   // print the handlers' output instead of their results
}

// Rows binds the flags.
func (f *CollectFlags) Rows() settings.Table {
	return settings.Table{
		{Flag: "tag", Value: settings.Switch(&f.Tag), Doc: "begin each line of output with the task's input and a tab"},
		{Flag: "results", Arg: "DIR", Value: settings.Path(&f.Results), Doc: "write the output to the files DIR/NUMBER/stdout, stderr, input and status instead of printing it"},
		{Flag: "quiet", Value: settings.Switch(&f.Quiet), Doc: "show no progress, and no summary unless a task fails"},
	}
}

// Collect waits for the tasks of a batch, and prints each task's output and then a summary.
// reported is true if it reached the summary, in which case err carries the batch's exit code.
func Collect(ctx context.Context, a *app.App, c *client.Client, parts Parts, flags CollectFlags) (reported bool, err error) {
	return CollectFeed(ctx, a, c, closedFeed(parts), flags)
}

// CollectFeed is like [Collect], for a run that is still being submitted. It receives the run's
// batches from feed as they are created.
func CollectFeed(ctx context.Context, a *app.App, c *client.Client, feed *Feed, flags CollectFlags) (reported bool, err error) {
	outer := ctx
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	aborted := func() error {
		if outer.Err() != nil {
			return nil
		}
		return context.Cause(ctx)
	}
	var halted atomic.Bool
	halt := func(failed uint64) {
		if flags.MaxFailures > 0 && failed >= uint64(flags.MaxFailures) && !halted.Swap(true) {
			halted.Store(Halt(ctx, a, c, feed.currentParts(), flags) == nil) // after a failure, the next poll tries again
		}
	}
	progress, stop := showProgress(ctx, a, c, feed, flags.Quiet, func(all *taskraftv1.Batch) { halt(all.GetDead()) })
	defer stop()
	opts := []client.RunOption{client.WithInFlight(collectWindow)}
	if flags.Ordered {
		opts = append(opts, client.WithOrder())
	}
	start := time.Now()
	out := newTaskPrinter(a, c, feed, flags)
	var live *liveOutput
	if flags.Live && out.list == nil {
		live = out.followLive(ctx, progress.printAbove, abort)
		defer live.close()
	}
	sum := runSummary{batch: feed.currentParts()[0].GetId(), total: feed.total, hasFiles: HasFiles(feed.currentParts()[0])}
	var discards discardReport
	for ended, err := range c.WaitAll(ctx, feed.taskIDs(ctx), opts...) {
		if ended.Task != nil {
			fetched, waitErr := feed.awaitFiles(ctx, ended.ID)
			if waitErr != nil {
				return false, cmp.Or(aborted(), waitErr)
			}
			ended.Task = cmp.Or(fetched.record, ended.Task)
			sum.add(ended.Task)
			task := withCommandResult(ctx, a, c, ended.Task)
			halt(sum.dead)
			live.finish(ctx, ended.Task.GetId(), func(printed printedOutput) {
				progress.printAbove(func() {
					sum.warnOfBrokenWorkers(a, ended.Task)
					err = cmp.Or(out.print(ctx, task, printed), fetched.missingErr)
					discards.add(a, task, sum.hasFiles)
				})
			})
		}
		if errors.Is(err, client.ErrOutputIncomplete) || exit.HasReason(err, reason.Forgotten) {
			sum.incomplete++
			if sum.incomplete <= maxListedFailures {
				progress.printAbove(func() { a.Info("taskraft: input %d: %v", ended.Place+1, err) })
			}
		} else if err != nil {
			// Cancel the context. Otherwise WaitAll would not return while feed.taskIDs waits for
			// another batch.
			abort(err)
			return false, cmp.Or(aborted(), err)
		}
	}
	if err := cmp.Or(aborted(), ctx.Err(), out.close(), feed.awaitClose(ctx)); err != nil {
		return false, err
	}
	stop()
	discards.finish(a)
	if halted.Load() && sum.cancelled > 0 {
		a.Info("taskraft: stopped early: --max-failures is %d", flags.MaxFailures)
	}
	if !flags.Quiet && sum.dead+sum.cancelled+sum.incomplete == 0 {
		a.Info("batch %d: %s succeeded in %s", sum.batch, phrase.Plural(int(sum.succeeded), "task"), show.Duration(time.Since(start)))
	}
	return true, sum.report(a)
}

// withCommandResult returns t with its result loaded, if it is a command task. Such a result lists
// files, and can be so large that it is stored as a blob and needs a separate download.
func withCommandResult(ctx context.Context, a *app.App, c *client.Client, t *taskraftv1.Task) *taskraftv1.Task {
	if t.GetSpec().GetKind() != taskarg.ProgramKind {
		return t
	}
	loaded, err := taskview.LoadResult(ctx, a, c, t)
	if err != nil {
		a.Warn("task %d: its exit code and its discarded files are unknown: %v", t.GetId(), err)
		return t
	}
	return loaded
}

// TooManyFailuresReason is the cancellation reason that Halt records.
const TooManyFailuresReason = "too many failures"

// Halt cancels the remaining tasks after too many failures.
func Halt(ctx context.Context, a *app.App, c *client.Client, parts Parts, flags CollectFlags) error {
	if !flags.Drain {
		_, err := CancelParts(ctx, a, c, parts, TooManyFailuresReason)
		return err
	}
	for _, b := range slices.Backward(parts) {
		filter := client.TaskFilter{Queue: flags.Queue, Batch: b.GetId(), States: []string{"READY", "SCHEDULED"}}
		if _, _, err := c.CancelAll(ctx, filter.String(), TooManyFailuresReason); err != nil {
			return err
		}
	}
	return nil
}

// runSummary counts the outcomes of a run's tasks.
type runSummary struct {
	batch, total                           uint64
	succeeded, dead, cancelled, incomplete uint64
	hasFiles                               bool               // the run transfers files
	failed                                 []*taskraftv1.Task // up to maxListedFailures DEAD tasks
	reportedWorkers                        []string           // the workers that warnOfBrokenWorkers has reported
}

// warnOfBrokenWorkers warns, once for each worker, about workers that failed a task or released it
// with an error before another worker took it over.
func (s *runSummary) warnOfBrokenWorkers(a *app.App, t *taskraftv1.Task) {
	for _, e := range t.GetEnded() {
		worker, verb := e.GetWorkerId(), "handed on"
		if e.GetCause() == "failed" && t.GetState() == taskraftv1.TaskState_SUCCEEDED {
			verb = "failed"
		} else if !app.HasWord("released snoozed", e.GetCause()) || e.GetError() == "" {
			continue
		}
		if worker != taskview.LastWorker(t) && !slices.Contains(s.reportedWorkers, worker) {
			s.reportedWorkers = append(s.reportedWorkers, worker)
			a.Warn("%s", show.Clean(fmt.Sprintf("worker %s %s task %d, which %s then took: %s", worker, verb, t.GetId(), taskview.LastWorker(t), e.GetError())))
		}
	}
}

func (s *runSummary) add(t *taskraftv1.Task) {
	switch t.GetState() {
	case taskraftv1.TaskState_SUCCEEDED:
		s.succeeded++
	case taskraftv1.TaskState_CANCELLED:
		s.cancelled++
	default:
		s.dead++
		if len(s.failed) < maxListedFailures {
			s.failed = append(s.failed, t)
		}
	}
}

// report lists the failed tasks, and returns the error with the exit code.
func (s *runSummary) report(a *app.App) error {
	id, total := s.batch, phrase.Plural(int(s.total), "task")
	listFailures(a, s.failed, s.dead)
	retry := fmt.Sprintf("taskraft batch retry %d", id)
	// Do not suggest `batch retry`, because only `taskraft run` transfers the tasks' files.
	if s.hasFiles {
		retry = "the same taskraft run command with --resume runs what has not succeeded"
	}
	switch {
	case s.dead > 0:
		text := fmt.Sprintf("batch %d: %d of %s failed", id, s.dead, total)
		if s.cancelled > 0 {
			text += fmt.Sprintf(", %d cancelled", s.cancelled)
		}
		if slices.ContainsFunc(s.failed, func(t *taskraftv1.Task) bool {
			return strings.Contains(t.GetError(), "no such directory on this worker")
		}) {
			return exit.With(exit.Dead, "move files with --transferfile and --return, mount the directory on the workers, or choose one with --dir or --worker-dir", "%s", text)
		}
		return exit.With(exit.Dead, fmt.Sprintf("taskraft batch logs %d --failed\n%s", id, retry), "%s", text)
	case s.cancelled > 0:
		return exit.With(exit.Cancelled, retry, "batch %d: %d of %s cancelled", id, s.cancelled, total)
	case s.incomplete > 0:
		return exit.With(exit.Error, "", "batch %d: output is missing for %d of %s", id, s.incomplete, total)
	}
	return nil
}

// listFailures prints a sample of the failed tasks, identified by their inputs, and how many of the
// total it omits.
func listFailures(a *app.App, sample []*taskraftv1.Task, total uint64) {
	slices.SortFunc(sample, func(x, y *taskraftv1.Task) int { return cmp.Compare(x.GetId(), y.GetId()) })
	for _, t := range sample {
		name := "task " + taskview.FormatID(t)
		if worker := taskview.LastWorker(t); worker != "" {
			name += " on " + worker
		}
		if input := cmp.Or(t.GetSpec().GetLabels()[InputLabel], t.GetSummary()); input != "" {
			name = input + " (" + name + ")"
		}
		a.Info("failed: %s", show.Clean(name+": "+cmp.Or(t.GetError(), t.GetReason())))
	}
	if more := total - uint64(len(sample)); len(sample) > 0 && total > uint64(len(sample)) {
		a.Info("failed: … and %d more", more)
	}
}
