package runcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/runs"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskwait"
)

// Cancellation reasons that mark a run as not resumable.
const (
	reasonOutputClosed = "output closed"
	reasonStartedAgain = "started again"
)

// runner is one invocation of `taskraft run`.
type runner struct {
	app    *app.App
	client *client.Client
	flags  *runFlags
	plan   *runPlan

	batches       runs.Parts
	continuedRun  runs.Parts        // an earlier run without an idempotency key that this invocation continues
	sameKeyRun    runs.Parts        // an earlier run with the same idempotency key, which may belong to another token
	attached      bool              // the run existed before this invocation
	existingParts int               // how many of the run's batches already existed
	fileSubmitter *fileRunSubmitter // nil if the run transfers no files

	sawIdenticalRun bool      // an earlier run of the same commands was found that has partly failed
	checkedAt       time.Time // the local time at which the masters' time was read

	usesUniqueKeys bool // tasks get unique keys, because the token may not search for earlier runs
	assignedKeys   map[uint64]bool
	tasksLeftToKey uint64 // the number of tasks that have not been passed to assignUniqueKey yet
}

func (r *runner) run(ctx context.Context) error {
	if r.app.Process {
		app.SurviveBrokenPipe() // so that a closed pipe, as with "| head", can cancel the run
	}
	if err := runs.PrepareResultsDir(r.flags.collect, uint64(r.plan.total)); err != nil {
		return err
	}
	if r.flags.files.hasFiles() {
		r.fileSubmitter = &fileRunSubmitter{runner: r, partTaskLimit: maxFilePartTasks}
	}
	if files := r.flags.files; len(files.returned) > 0 {
		dir, err := openReturnDir(cmp.Or(files.returnDir, "."), r.plan.sources)
		if err != nil {
			return err
		}
		defer dir.root.Close()
		r.fileSubmitter.returnDir = dir
	}
	err := r.submit(ctx)
	switch {
	case len(r.batches) == 0:
		return err
	case ctx.Err() != nil:
		return r.handleInterrupt(ctx)
	// All batches exist, so the error comes from resuming the run and not from submitting it.
	case err != nil && r.submittedCount() == r.plan.total:
		return err
	case err != nil:
		r.app.Info("taskraft: batch %d has %d of %d tasks; run the same command again to continue", r.batches[0].GetId(), r.batches.Sum().GetTotal(), r.plan.total)
		return err
	}
	runs.WarnOfMissingSlots(ctx, r.app, r.client, r.plan.queue(), min(r.flags.jobs, r.plan.total))
	if r.flags.detach {
		return r.detach()
	}
	reported, err := r.wait(ctx)
	switch {
	case reported:
		return errors.Join(err, runs.CloseRun(context.WithoutCancel(ctx), r.app, r.client, r.batches, err == nil))
	case ctx.Err() != nil:
		return r.handleInterrupt(ctx)
	case errors.Is(err, syscall.EPIPE): // the reader of the output has exited
		_, cancelErr := runs.CancelParts(ctx, r.app, r.client, r.batches, reasonOutputClosed)
		runs.ResetJobs(ctx, r.app, r.client, r.batches)
		return errors.Join(fmt.Errorf("the output was closed: batch %d is cancelled", r.batches[0].GetId()), cancelErr, runs.ReleaseRun(ctx, r.app, r.client, r.batches, true))
	}
	r.app.Info("taskraft: detached: batch %d continues; attach again with %s", r.batches[0].GetId(), r.attachHint())
	return err
}

func (r *runner) attachHint() string {
	if r.fileSubmitter != nil {
		return "taskraft run and the same arguments, to transfer the remaining files"
	}
	return fmt.Sprintf("taskraft batch results %d", r.batches[0].GetId())
}

// wait waits for the run and prints its output. reported is true if the run has finished and the
// user has been shown its outcome.
func (r *runner) wait(ctx context.Context) (reported bool, err error) {
	collectFlags := r.flags.collect
	if !r.attached {
		if err := runs.ClearResultsDir(collectFlags); err != nil {
			return false, err
		}
	}
	collectFlags.Live, collectFlags.Queue = collectFlags.Live || r.flags.task.Follow, r.plan.queue()
	live := (collectFlags.Live || app.IsTerminal(r.app.Out)) && !collectFlags.Tag && collectFlags.Results == ""
	if r.plan.noInputs && live && r.fileSubmitter == nil && r.app.Printer().IsHumanReadable() {
		err := taskwait.FollowTask(ctx, r.app, r.client, r.batches[0].GetFirstTask())
		if err != nil && ctx.Err() != nil {
			return false, err
		}
		if err == nil {
			return true, nil
		}
		code := exit.Classify(err).Code
		return code == exit.Dead || code == exit.Cancelled || errors.Is(err, client.ErrOutputIncomplete), err
	}
	collectFlags.Quiet = collectFlags.Quiet || r.plan.noInputs
	if !collectFlags.Quiet && !r.attached {
		r.app.Info("batch %d: %s", r.batches[0].GetId(), phrase.Plural(r.plan.total, "task"))
	}
	if r.fileSubmitter != nil {
		collectFlags.Live = collectFlags.Live || (r.plan.noInputs && live)
		return r.fileSubmitter.collect(ctx, collectFlags)
	}
	return runs.Collect(ctx, r.app, r.client, r.batches, collectFlags)
}

func (r *runner) detach() error {
	b := r.batches[0]
	if r.app.Printer().IsHumanReadable() {
		r.app.Info("batch %d: %s", b.GetId(), phrase.Plural(r.plan.total, "task"))
		if len(r.flags.files.returned) > 0 {
			r.app.Info("taskraft: run the same command without --detach to collect the returned files")
		} else {
			r.app.PrintHint("taskraft batch results {arg}", runs.FormatBatchID(b))
		}
		_, err := fmt.Fprintln(r.app.Out, runs.FormatBatchID(b))
		return err
	}
	return runs.PrintBatch(r.app, r.batches.Sum())
}

// handleInterrupt cancels the run after Ctrl-C, unless --on-interrupt is detach. It leaves the run
// going after any other signal, such as the SIGHUP of a lost SSH session.
func (r *runner) handleInterrupt(ctx context.Context) error {
	id := r.batches[0].GetId()
	if !errors.Is(context.Cause(ctx), app.InterruptedBy{Signal: os.Interrupt}) || r.flags.onInterrupt == "detach" {
		return exit.With(exit.Interrupted, fmt.Sprintf("%s\ntaskraft batch cancel %d", r.attachHint(), id), "detached: batch %d continues", id)
	}
	count, err := runs.CancelParts(context.WithoutCancel(ctx), r.app, r.client, r.batches, "interrupted")
	if err != nil {
		return exit.With(exit.Interrupted, fmt.Sprintf("taskraft batch cancel %d", id), "batch %d may still be running: %w", id, err)
	}
	hint := fmt.Sprintf("taskraft batch retry %d\nthat resumes the run, as does the same command with the same inputs", id)
	if r.fileSubmitter != nil {
		hint = "the same command resumes the run; its files stay in the cluster for 7 days, unless you delete its tasks"
	}
	return exit.With(exit.Interrupted, hint, "cancelled %s of batch %d", phrase.Plural(int(count), "unfinished task"), id)
}
