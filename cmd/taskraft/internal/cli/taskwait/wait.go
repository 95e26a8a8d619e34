package taskwait

import (
	"context"
	"errors"
	"unicode/utf8"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskarg"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// AwaitTask waits until the task has finished. It keeps waiting through an outage of the cluster,
// and reports the outage on stderr.
func AwaitTask(ctx context.Context, a *app.App, c *client.Client, id uint64) (*taskraftv1.Task, error) {
	defer taskview.StartExplainer(ctx, a, c, id)()
	for {
		callCtx, cancel := a.CallContext(ctx)
		wait := c.Wait
		if a.CanAnimate() && a.Printer().IsHumanReadable() {
			wait = func(ctx context.Context, id uint64) (*taskraftv1.Task, error) { return waitWithProgress(ctx, a, c, id) }
		}
		t, err := wait(callCtx, id)
		timedOut := callCtx.Err() != nil && ctx.Err() == nil
		cancel()
		if err == nil || !timedOut {
			return t, err
		}
		if errors.Is(err, client.ErrNoLeader) {
			a.Info("no leader for %s; still waiting for task %d", a.Config.CallTimeout, id)
		}
	}
}

// WaitOne waits for a task and prints its result. A program's output goes to stdout and stderr, as
// the program wrote it.
func WaitOne(ctx context.Context, a *app.App, c *client.Client, id uint64) error {
	t, err := AwaitTask(ctx, a, c, id)
	if err != nil {
		return WaitError(ctx, err, id)
	}
	return combineOutcome(a, t, printResult(ctx, a, c, t))
}

// printResult prints a finished task's result: the output of its program, or the value that its
// handler returned.
func printResult(ctx context.Context, a *app.App, c *client.Client, t *taskraftv1.Task) error {
	t, err := taskview.LoadResult(ctx, a, c, t)
	if err == nil {
		t, err = taskview.LoadBlobsForStructuredOutput(ctx, a, c, t)
	}
	if err != nil {
		return err
	}
	if !a.Printer().IsHumanReadable() {
		return taskview.PrintTask(a, t)
	}
	switch {
	case t.GetState() != taskraftv1.TaskState_SUCCEEDED:
	case t.GetResultRestricted():
		return RestrictedResultError(t)
	case t.GetPayloadRemoved():
		a.Warn("task %d was archived without its result", t.GetId())
	}
	if t.GetSpec().GetKind() == taskarg.ProgramKind {
		return printCommandOutput(ctx, a, c, t)
	}
	return printRecordedResult(a, t)
}

// RestrictedResultError returns the error for a result that the token may not read.
func RestrictedResultError(t *taskraftv1.Task) error {
	return exit.With(exit.Conflict, "use a token with read:"+t.GetSpec().GetQueue(), "task %d has succeeded, but this token may not read its result", t.GetId())
}

// printRecordedResult prints the result in a task's record, without reading stored output. A binary
// result is not written to a terminal unless --raw is set.
func printRecordedResult(a *app.App, t *taskraftv1.Task) error {
	if r := RecordedOutput(t); r != nil {
		return printRecordedOutput(a, r)
	}
	result := t.GetResult()
	out, _ := ProgramStreams(a)
	if app.IsTerminal(a.Out) && !a.Raw && !utf8.Valid(result) {
		a.Info("taskraft: the result is %s; use --raw or redirect to a file to get the bytes", taskview.DescribeBytes(result, t.GetResultContentType()))
		return nil
	}
	if len(result) > 0 && result[len(result)-1] != '\n' && app.IsTerminal(a.Out) {
		result = append(result[:len(result):len(result)], '\n')
	}
	_, err := out.Write(result)
	return err
}

// WaitMany waits for each task in the order of ids, and lists it once it has finished.
func WaitMany(ctx context.Context, a *app.App, c *client.Client, ids []uint64) error {
	list := taskview.NewTaskList(a)
	code := exit.OK
	err := AwaitEach(ctx, a, c, ids, func(id uint64, t *taskraftv1.Task, err error) error {
		if err == nil {
			t, err = taskview.LoadBlobsForStructuredOutput(ctx, a, c, t)
		}
		if err != nil {
			a.Info("%d of %s finished", list.Count(), phrase.Plural(len(ids), "task"))
			return WaitError(ctx, err, id)
		}
		if err := StateError(t); err != nil {
			code = exit.Worse(code, exit.Classify(err).Code)
		}
		return list.Add(t)
	})
	if err := errors.Join(list.Close(), err); err != nil || code == exit.OK {
		return err
	}
	return exit.Silent(code)
}
