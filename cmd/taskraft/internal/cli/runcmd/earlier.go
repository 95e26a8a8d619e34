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
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/batchcmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/internal/command/cmdpayload"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// The same command line can have other inputs each time, because its run changes the files that *.log matches. Its tasks
// therefore carry the digest of the line without the inputs, by which a new run finds the work that it would repeat.

// commandLineDigest identifies a command and its place. It leaves out what a new terminal is likely to change.
func commandLineDigest(a *app.App, f *runFlags, options string) string {
	env := make(map[string]string)
	for _, variable := range f.env {
		if name, value, hasValue := strings.Cut(variable, "="); hasValue {
			env[name] = value
		} else if !cmdpayload.SelectsCode(name) {
			env[name] = a.Getenv(name)
		}
	}
	cwd, _ := os.Getwd() // forEachCommand reports it
	if target, err := filepath.EvalSymlinks(cwd); err == nil {
		cwd = target
	}
	return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Appendf(nil, "%s %q %q %q %q", options, f.command, cwd, f.dir, env)))
}

// checkEarlierRuns keeps a new run from repeating the inputs of a run of the same line that is not over.
func (r *runner) checkEarlierRuns(ctx context.Context, now time.Time) error {
	if r.plan.noInputs {
		r.findSameKeyRunWithoutInputs(ctx)
		return nil
	}
	seen := make(map[uint64]bool)
	for t, err := range r.earlierTasks(ctx) {
		r.locksInputs = errors.Is(err, client.ErrNotAllowed)
		if r.locksInputs {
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
		case errors.Is(err, client.ErrNotAllowed) || exit.HasReason(err, reason.BatchNotFound): // another user's, or long over
			continue
		case err != nil:
			return err
		case earlier[0].GetRequestId() == batchcmd.RunKeyPrefix+r.plan.digest:
			r.sameKeyRun = earlier
			return nil // the submit attaches to it, if it is this token's
		}
		for _, b := range earlier {
			seen[b.GetId()] = true
		}
		check := r.checkOverlap
		if earlier[0].GetRequestId() == "" {
			check = r.checkReportedRun
		}
		if err := check(ctx, earlier, now); err != nil || r.adopted != nil {
			return err
		}
	}
	return nil
}

// earlierTasks yields the line's tasks that have not succeeded. The newest one that has follows, because its run may have
// finished after the inputs were listed.
func (r *runner) earlierTasks(ctx context.Context) iter.Seq2[*taskraftv1.Task, error] {
	return func(yield func(*taskraftv1.Task, error) bool) {
		filter := client.TaskFilter{
			Queue: r.plan.queue(), Labels: map[string]string{batchcmd.LineLabel: r.plan.lineDigest}, Archived: new(false),
			States: []string{"SCHEDULED", "READY", "RUNNING", "STOPPING", "DEAD", "CANCELLED"},
		}
		for t, err := range r.client.List(ctx, filter.String(), client.WithLinearizable()) {
			if !yield(t, err) {
				return
			}
		}
		filter.States = []string{"SUCCEEDED"}
		if newest, _, err := r.client.ListPage(ctx, filter.String(), 1, "", client.WithLinearizable()); err != nil || len(newest) > 0 {
			yield(cmp.Or(newest...), err)
		}
	}
}

// loadRun returns the run of which a batch is any part. A token that may not list batches gets that part and the first.
func (r *runner) loadRun(ctx context.Context, id uint64) (batchcmd.Parts, error) {
	b, err := r.client.Batch(ctx, id)
	if err != nil {
		return nil, err
	}
	known := batchcmd.Parts{b}
	if n, _ := fmt.Sscanf(b.GetRequestId(), batchcmd.RunKeyPrefix+"%d:%d", &id, new(int)); n == 2 {
		first, err := r.client.Batch(ctx, id)
		if err != nil {
			return nil, err
		}
		known = batchcmd.Parts{first, b}
	}
	if all, err := batchcmd.LoadParts(ctx, r.app, r.client, known[0]); !errors.Is(err, client.ErrNotAllowed) {
		return all, err
	}
	return known, nil
}

// checkOverlap rejects the new run if it shares inputs with an earlier one, unless it is to replace that.
func (r *runner) checkOverlap(ctx context.Context, earlier batchcmd.Parts, now time.Time) error {
	all := earlier.Sum()
	finished := all.GetState() == taskraftv1.BatchState_BATCH_FINISHED
	if hasExpired(all, now) {
		return nil
	}
	switch shared, err := r.sharesInput(ctx, earlier, finished); {
	case err != nil || !shared:
		return err
	case r.flags.again || r.isObsolete(all, now) || (finished && r.mayRepeat(ctx, all, now)):
		if !r.flags.again && batchcmd.IsPartlyDone(all) {
			r.app.Warn("inputs that have succeeded in batch %d run again: taskraft batch retry %[1]d runs only the others", all.GetId())
		}
		return r.retireRun(ctx, earlier)
	case batchcmd.HasFiles(all):
		return exit.With(exit.Conflict, "restore them to continue that run, run only the changed inputs, or add --again to start over",
			"nothing was started: the files or inputs have changed since this command began batch %d, which is not over", all.GetId())
	case finished:
		verb := "results"
		if batchcmd.IsPartlyDone(all) {
			verb = "retry"
		}
		return exit.With(exit.Conflict, fmt.Sprintf("taskraft batch %s %d\nadd --again to run all inputs, also those that have succeeded", verb, all.GetId()),
			"nothing was started: this command has already succeeded for some of these inputs in batch %d", all.GetId())
	}
	return stillRunningError(all.GetId())
}

// mayRepeat reports whether a run with other inputs may repeat the work of a finished run that was not collected. Otherwise
// one interruption would stop a cron job for a week.
func (r *runner) mayRepeat(ctx context.Context, all *taskraftv1.Batch, now time.Time) bool {
	if r.flags.resumes() || r.canPrompt() {
		return false
	}
	if batchcmd.HasFiles(all) { // the cluster may have the only copies
		return r.failedAndKeptKey(ctx, all)
	}
	// A run that has finished since the inputs were listed may have removed some of them.
	return now.Sub(all.GetFinishTime().AsTime()) > r.checkedAt.Sub(r.plan.listTime)
}

// failedAndKeptKey reports whether a run has ended in failures, and has kept its key even if that was reported.
func (r *runner) failedAndKeptKey(ctx context.Context, all *taskraftv1.Batch) bool {
	interrupted := batchcmd.WasCancelled(all) && all.GetReason() != batchcmd.TooManyFailuresReason
	finished := all.GetState() == taskraftv1.BatchState_BATCH_FINISHED
	return finished && !interrupted && batchcmd.IsPartlyDone(all) && batchcmd.KeepsIdempotencyKey(ctx, r.app, r.client, all)
}

func stillRunningError(id uint64) error {
	return exit.With(exit.Conflict, fmt.Sprintf("taskraft batch results %d\ntaskraft batch cancel %[1]d\nadd --name NAME to start a separate run", id),
		"batch %d is still running this command for some of these inputs", id)
}

// sharesInput reports whether the new run may have the input of any task of a run, or of any that has succeeded.
func (r *runner) sharesInput(ctx context.Context, earlier batchcmd.Parts, onlySucceeded bool) (bool, error) {
	var states []string
	if onlySucceeded {
		states = []string{"SUCCEEDED"}
	}
	for t, err := range r.listRunTasks(ctx, earlier, states...) {
		if err != nil || r.plan.hasInput(t.GetSpec().GetLabels()[batchcmd.InputLabel]) {
			return true, err
		}
		if r.flags.inputs.maxArgs > 1 { // one input fewer changes all groups, so their words are compared
			group, complete := batchcmd.FullInput(ctx, r.app, r.client, t)
			if !complete || slices.ContainsFunc(strings.Fields(group), r.plan.hasInput) {
				return true, nil
			}
		}
	}
	return false, nil
}

// listRunTasks yields the tasks of a run that are not archived, in any of these states, or all.
func (r *runner) listRunTasks(ctx context.Context, run batchcmd.Parts, states ...string) iter.Seq2[*taskraftv1.Task, error] {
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

// lockInput stands in for checkEarlierRuns if the token may not list tasks. It gives the next task a unique key,
// so that the masters reject an input which is unfinished in another run. Groups are counted from the last one.
func (r *runner) lockInput(t *client.Task) {
	if r.lockedKeys == nil {
		r.lockedKeys, r.unlockedGroups = make(map[uint64]bool), uint64(r.plan.total)
	}
	key := hashInput(t.Labels[batchcmd.InputLabel])
	if r.unlockedGroups--; r.flags.inputs.maxArgs > 1 {
		key = r.unlockedGroups
	}
	if t.UniqueKey = ""; !r.lockedKeys[key] {
		r.lockedKeys[key], t.UniqueKey = true, fmt.Sprintf("%s%s:%x", batchcmd.RunKeyPrefix, r.plan.lineDigest, key)
	}
}

// explainLockConflict names the run that holds a key of lockInput. It returns any other error as it is.
func (r *runner) explainLockConflict(ctx context.Context, err error) error {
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

func hasExpired(all *taskraftv1.Batch, now time.Time) bool {
	return all.GetFinishTime() != nil && now.Sub(all.GetFinishTime().AsTime()) > runResultRetention
}

// isObsolete reports whether an earlier run no longer counts, although it has its key.
func (r *runner) isObsolete(all *taskraftv1.Batch, now time.Time) bool {
	finished := all.GetState() == taskraftv1.BatchState_BATCH_FINISHED
	return hasExpired(all, now) || (r.flags.isFireAndForget() && finished && !batchcmd.WasCancelled(all))
}

// startOver replaces an earlier run of the same commands, and names the alternative.
func (r *runner) startOver(ctx context.Context, earlier batchcmd.Parts) error {
	if err := ctx.Err(); err != nil { // at the question
		return err
	}
	if all := earlier.Sum(); !r.flags.again && !r.canPrompt() && batchcmd.IsPartlyDone(all) {
		r.app.Info("taskraft: starting a new run of all inputs; --resume would run only the %d that did not succeed in batch %d", uint64(r.plan.total)-all.GetSucceeded(), all.GetId())
	}
	return r.retireRun(ctx, earlier)
}

// retireRun gets an earlier run out of the way. Its commands have exited when the new ones start.
func (r *runner) retireRun(ctx context.Context, earlier batchcmd.Parts) error {
	if _, err := batchcmd.CancelParts(ctx, r.app, r.client, earlier, reasonStartedAgain); err != nil {
		return err
	}
	if err := r.awaitStopped(ctx, earlier); err != nil {
		return err
	}
	batchcmd.ResetJobs(ctx, r.app, r.client, earlier)
	// The records of a reported run must not outlast those of its successor, or --resume would take it for the latest.
	reported := earlier[0].GetRequestId() == ""
	return batchcmd.ReleaseRun(ctx, r.app, r.client, earlier, reported || r.flags.again || batchcmd.HasFiles(earlier[0]))
}
