package runcmd

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/runs"
	"github.com/taskraft/taskraft/internal/command/cmdpayload"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// The same command line can have different inputs each time, for example if the commands change the
// files that *.log matches. Each run therefore has a mark with the digest of the command line
// without the inputs. A new run searches for that mark to find earlier work that it would repeat.

// commandLineDigest identifies a command line without its inputs, together with its working
// directory. It omits environment variables that are likely to differ in a new terminal.
func commandLineDigest(a *app.App, f *runFlags, options string) string {
	env := make(map[string]string)
	for _, variable := range f.env {
		if name, value, hasValue := strings.Cut(variable, "="); hasValue {
			env[name] = value
		} else if !cmdpayload.SelectsCode(name) {
			env[name] = a.Getenv(name)
		}
	}
	cwd, _ := os.Getwd() // forEachCommand reports this error
	if target, err := filepath.EvalSymlinks(cwd); err == nil {
		cwd = target
	}
	return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Appendf(nil, "%s %q %q %q %q", options, f.command, cwd, f.dir, env)))
}

// checkEarlierRuns looks for earlier runs of the same command line, so that the new run does not
// repeat the inputs of one that is still relevant. It may reject the new run, or cancel the earlier
// one. It may also record an earlier run to continue in r.continuedRun, or one with the same
// idempotency key in r.sameKeyRun.
//
// If the token may not list tasks, it sets r.usesUniqueKeys instead, so that the masters detect
// repeated inputs.
func (r *runner) checkEarlierRuns(ctx context.Context, now time.Time) error {
	if r.plan.noInputs {
		r.findUnfinishedDuplicateRun(ctx)
		return nil
	}
	seen := make(map[uint64]bool)
	for t, err := range r.earlierTasks(ctx) {
		r.usesUniqueKeys = errors.Is(err, client.ErrNotAllowed)
		if r.usesUniqueKeys {
			if r.flags.resumes() {
				r.app.Warn("--resume needs the role operate, so inputs that have succeeded may run again")
			}
			return nil
		} else if err != nil {
			return err
		}
		if seen[t.GetBatch()] {
			continue
		}
		seen[t.GetBatch()] = true
		earlier, err := r.loadRun(ctx, t.GetBatch())
		switch {
		case isUnavailableRun(err):
			continue
		case err != nil:
			return err
		case earlier[0].GetRequestId() == runs.RunKeyPrefix+r.plan.digest:
			r.sameKeyRun = earlier
			// The earlier run has the same idempotency key. Submitting will attach to it if it
			// belongs to this token.
			return nil
		}
		for _, b := range earlier {
			seen[b.GetId()] = true
		}
		check := r.checkOverlap
		if earlier[0].GetRequestId() == "" {
			check = r.continueOrReplaceEarlierRun
		}
		if err := check(ctx, earlier, now); err != nil || r.continuedRun != nil {
			return err
		}
	}
	return nil
}

// earlierTasks yields the tasks that earlier runs of the same command line have submitted, and that
// have not succeeded. Finally it yields the newest task that has succeeded. That task's run matters
// too, because it may have finished after this invocation read its inputs.
func (r *runner) earlierTasks(ctx context.Context) iter.Seq2[*taskraftv1.Task, error] {
	return func(yield func(*taskraftv1.Task, error) bool) {
		for t, err := range r.listLineTasks(ctx, "SCHEDULED", "READY", "RUNNING", "STOPPING", "DEAD", "CANCELLED") {
			if !yield(t, err) {
				return
			}
		}
		if newest, err := r.newestLineSuccess(ctx); err != nil || newest != nil {
			yield(newest, err)
		}
	}
}

// loadRun returns all batches of the run that contains the batch with the given id. If the token
// may not list batches, it returns only that batch and the run's first one.
func (r *runner) loadRun(ctx context.Context, id uint64) (runs.Parts, error) {
	b, err := r.client.Batch(ctx, id)
	if err != nil {
		return nil, err
	}
	known := runs.Parts{b}
	if n, _ := fmt.Sscanf(b.GetRequestId(), runs.RunKeyPrefix+"%d:%d", &id, new(int)); n == 2 {
		first, err := r.client.Batch(ctx, id)
		if err != nil {
			return nil, err
		}
		known = runs.Parts{first, b}
	}
	if all, err := runs.LoadParts(ctx, r.app, r.client, known[0]); !errors.Is(err, client.ErrNotAllowed) {
		return all, err
	}
	return known, nil
}

// checkOverlap rejects the new run if it shares inputs with an earlier run. If the new run may
// replace the earlier one, it cancels the earlier run instead.
func (r *runner) checkOverlap(ctx context.Context, earlier runs.Parts, now time.Time) error {
	all := earlier.Sum()
	finished := all.GetState() == taskraftv1.BatchState_BATCH_FINISHED
	if hasExpired(all, now) {
		return nil
	}
	switch shared, err := r.sharesInput(ctx, earlier, finished); {
	case err != nil || !shared:
		return err
	case r.flags.again || r.isObsolete(all, now) || (finished && r.mayRerunSucceededInputs(ctx, all, now)):
		if !r.flags.again && runs.IsPartlyDone(all) {
			r.app.Warn("inputs that have succeeded in batch %d run again: taskraft batch retry %[1]d runs only the others", all.GetId())
		}
		return r.cancelAndReleaseRun(ctx, earlier)
	case runs.HasFiles(all):
		return exit.With(exit.Conflict, "restore them to continue that run, run only the changed inputs, or add --again to start over",
			"nothing was started: the files or inputs have changed since this command began batch %d, which is not over", all.GetId())
	case finished:
		verb := "results"
		if runs.IsPartlyDone(all) {
			verb = "retry"
		}
		return exit.With(exit.Conflict, fmt.Sprintf("taskraft batch %s %d\nadd --again to run all inputs, also those that have succeeded", verb, all.GetId()),
			"nothing was started: this command has already succeeded for some of these inputs in batch %d", all.GetId())
	}
	return stillRunningError(all.GetId())
}

// mayRerunSucceededInputs reports whether a new run with different inputs may repeat the work of a
// finished run whose outcome was never shown to the user. If that were never allowed, one
// interrupted run would block a cron job for a week.
func (r *runner) mayRerunSucceededInputs(ctx context.Context, all *taskraftv1.Batch, now time.Time) bool {
	if r.flags.resumes() || r.canPrompt() {
		return false
	}
	if runs.HasFiles(all) { // Replace a run that transfers files only if it has partly failed without being interrupted, and keeps its idempotency key. In other cases the cluster may have the only copies of its returned files.
		return r.failedButHoldsIdempotencyKey(ctx, all)
	}
	// Allow it only if the earlier run finished before this invocation started to read its inputs.
	// A run that finished later may have removed some of those inputs.
	return now.Sub(all.GetFinishTime().AsTime()) > r.checkedAt.Sub(r.plan.listTime)
}

// failedButHoldsIdempotencyKey reports whether a run has finished with both successes and failures,
// was not interrupted, and is one of the runs that keep their idempotency key after their outcome
// was reported.
func (r *runner) failedButHoldsIdempotencyKey(ctx context.Context, all *taskraftv1.Batch) bool {
	interrupted := runs.WasCancelled(all) && all.GetReason() != runs.TooManyFailuresReason
	finished := all.GetState() == taskraftv1.BatchState_BATCH_FINISHED
	return finished && !interrupted && runs.IsPartlyDone(all) && runs.KeepsIdempotencyKey(ctx, r.app, r.client, all)
}

func stillRunningError(id uint64) error {
	return exit.With(exit.Conflict, fmt.Sprintf("taskraft batch results %d\ntaskraft batch cancel %[1]d\nadd --name NAME to start a separate run", id),
		"batch %d is still running this command for some of these inputs", id)
}

// sharesInput reports whether the new run may have an input in common with a task of an earlier
// run. With onlySucceeded, it considers only the tasks that have succeeded.
func (r *runner) sharesInput(ctx context.Context, earlier runs.Parts, onlySucceeded bool) (bool, error) {
	var states []string
	if onlySucceeded {
		states = []string{"SUCCEEDED"}
	}
	for t, err := range r.listRunTasks(ctx, earlier, states...) {
		if err != nil || r.plan.hasInput(t.GetSpec().GetLabels()[runs.InputLabel]) {
			return true, err
		}
		// With --max-args, a task has several inputs, and removing one input changes those of all
		// later tasks. So compare the individual words.
		if r.flags.inputs.maxArgs > 1 {
			group, complete := runs.FullInput(ctx, r.app, r.client, t)
			if !complete || slices.ContainsFunc(strings.Fields(group), r.plan.hasInput) {
				return true, nil
			}
		}
	}
	return false, nil
}

// listRunTasks yields the unarchived tasks of a run that are in one of the given states, or in any
// state if none is given.
func (r *runner) listRunTasks(ctx context.Context, run runs.Parts, states ...string) iter.Seq2[*taskraftv1.Task, error] {
	return func(yield func(*taskraftv1.Task, error) bool) {
		for _, b := range run {
			filter := client.TaskFilter{Queue: r.plan.queue(), Batch: b.GetId(), States: states, Archived: new(false)}
			for t, err := range r.client.List(ctx, filter.String(), client.WithLinearizable()) {
				if !yield(t, err) {
					return
				}
			}
		}
	}
}

// assignUniqueKey gives the next task a unique key that is derived from its input. The masters then
// reject the task if that input is unfinished in another run. This replaces checkEarlierRuns if the
// token may not list tasks.
//
// With --max-args, a task has several inputs. Its key is then derived from its position, counted
// from the run's last task.
func (r *runner) assignUniqueKey(t *client.Task) {
	if r.assignedKeys == nil {
		r.assignedKeys = make(map[uint64]bool)
		r.tasksLeftToKey = uint64(r.plan.total)
	}
	key := hashInput(t.Labels[runs.InputLabel])
	r.tasksLeftToKey--
	if r.flags.inputs.maxArgs > 1 {
		key = r.tasksLeftToKey
	}
	t.UniqueKey = ""
	if !r.assignedKeys[key] {
		r.assignedKeys[key] = true
		t.UniqueKey = fmt.Sprintf("%s%s:%x", runs.RunKeyPrefix, r.plan.lineDigest, key)
	}
}

// explainUniqueKeyConflict converts the masters' rejection of a duplicate unique key into an error
// that names the run which holds that key. It returns other errors unchanged.
func (r *runner) explainUniqueKeyConflict(ctx context.Context, err error) error {
	e, ok := errors.AsType[*client.Error](err)
	if !ok || e.Reason != reason.UniqueKeyTaken {
		return err
	}
	id, _ := strconv.ParseUint(e.Metadata["id"], 10, 64)
	holder, getErr := r.client.Get(ctx, id)
	earlier, runErr := r.loadRun(ctx, holder.GetBatch())
	if cmp.Or(getErr, runErr) != nil {
		return exit.With(exit.Conflict, "add --name NAME to start a separate run", "task %d is still running this command for one of these inputs", id)
	}
	return stillRunningError(earlier[0].GetId())
}

// hasExpired reports whether a run finished more than runResultRetention ago.
func hasExpired(all *taskraftv1.Batch, now time.Time) bool {
	return all.GetFinishTime() != nil && now.Sub(all.GetFinishTime().AsTime()) > runResultRetention
}

// isObsolete reports whether an earlier run should be disregarded, although it still has its
// idempotency key.
func (r *runner) isObsolete(all *taskraftv1.Batch, now time.Time) bool {
	finished := all.GetState() == taskraftv1.BatchState_BATCH_FINISHED
	return hasExpired(all, now) || (r.flags.isFireAndForget() && finished && !runs.WasCancelled(all))
}

// startOver cancels an earlier run of the same commands, so that a new run can start. If some tasks
// of that run have succeeded and others have not, it mentions that --resume would run fewer tasks.
// It omits that notice if the user has passed --again or was prompted.
func (r *runner) startOver(ctx context.Context, earlier runs.Parts) error {
	if err := ctx.Err(); err != nil { // the user pressed Ctrl-C at the prompt
		return err
	}
	if all := earlier.Sum(); !r.flags.again && !r.canPrompt() && runs.IsPartlyDone(all) {
		r.app.Info("taskraft: starting a new run of all inputs; --resume would run only the %d that did not succeed in batch %d", uint64(r.plan.total)-all.GetSucceeded(), all.GetId())
	}
	return r.cancelAndReleaseRun(ctx, earlier)
}

// cancelAndReleaseRun cancels an earlier run and frees its idempotency key. It waits for the run's
// commands to stop, so that they do not overlap with the new ones.
func (r *runner) cancelAndReleaseRun(ctx context.Context, earlier runs.Parts) error {
	if _, err := runs.CancelParts(ctx, r.app, r.client, earlier, reasonStartedAgain); err != nil {
		return err
	}
	if err := r.awaitStopped(ctx, earlier); err != nil {
		return err
	}
	runs.ResetJobs(ctx, r.app, r.client, earlier)
	// If the earlier run's outcome was already reported, stop keeping its results too. If its task
	// records outlasted those of the new run, --resume would mistake it for the latest run.
	reported := earlier[0].GetRequestId() == ""
	return runs.ReleaseRun(ctx, r.app, r.client, earlier, reported || r.flags.again || runs.HasFiles(earlier[0]))
}
