package taskcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/internal/command/commandresult"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// follower shows one task's output, and keeps track of what is missing.
type follower struct {
	app     *app.App
	line    *app.StatusLine
	task    *taskraftv1.Task
	earlier []shownAttempt
	last    shownAttempt
	shown   bool   // some output
	open    bool   // its last line has no end
	missing uint64 // bytes that were reported as lost
	cutOff  bool   // the end of an attempt's output was reported as lost
	crashed bool   // the worker of such an attempt never reported
	// history makes an attempt count whose worker never reported. For a caller who waits for the task's
	// outcome, the retry has replaced such an attempt.
	history bool
}

// shownAttempt is what was shown of one attempt.
type shownAttempt struct {
	fence          uint64
	number         int
	size           uint64 // offset after the last chunk
	stdout, stderr int
	holes          bool   // bytes are missing before some that were shown
	cut            uint64 // bytes that are missing after all that were shown
	ended          bool
}

// say writes a line of its own between what the task writes.
func (f *follower) say(format string, args ...any) {
	if f.open && !app.IsTerminal(f.app.Out) { // stdout must stay as the task wrote it
		f.app.Info("")
	}
	f.endLine()
	f.app.Info("taskraft: "+format, args...)
}

// endLine ends an open line on a terminal.
func (f *follower) endLine() {
	if f.open && app.IsTerminal(f.app.Out) {
		fmt.Fprintln(f.app.Out)
	}
	f.open = false
}

func (f *follower) show(u client.Update) error {
	if u.Task != nil {
		f.task = u.Task
	}
	for _, o := range u.Output {
		f.line.Clear()
		if err := f.write(o); err != nil {
			return err
		}
	}
	if u.Progress != nil && !f.open {
		f.line.Set(describeProgress(u.Progress))
	}
	return nil
}

func (f *follower) write(o client.Output) error {
	f.enter(o.Fence, o.Attempt)
	f.last.cut, f.last.ended = f.last.cut+o.Dropped, f.last.ended || o.End
	f.last.size += o.Dropped + uint64(len(o.Data))
	if len(o.Data) == 0 {
		return nil
	}
	f.reportCut()
	f.shown, f.open = true, o.Data[len(o.Data)-1] != '\n'
	to, errOut := ProgramStreams(f.app)
	count := &f.last.stdout
	if o.Stderr {
		to, count = errOut, &f.last.stderr
	}
	*count += len(o.Data)
	_, err := to.Write(o.Data)
	return err
}

// enter makes an attempt the one whose output is shown.
func (f *follower) enter(fence uint64, number int) {
	if fence == f.last.fence {
		return
	}
	if f.reportCut(); f.last.fence != 0 {
		f.say("attempt %d", number)
		f.earlier = append(f.earlier, f.last)
	}
	f.last = shownAttempt{fence: fence, number: number}
}

func (f *follower) reportCut() {
	if n := f.last.cut; n > 0 {
		f.say("%d bytes before this are lost", n)
		f.missing, f.last.cut, f.last.holes = f.missing+n, 0, true
	}
}

// read shows stored output, and returns the selected attempts. The call timeout applies to each page.
func (f *follower) read(ctx context.Context, c *client.Client, sel client.OutputSelector, opts ...client.ReadOption) (attempts []*taskraftv1.AttemptOutput, _ error) {
	err := eachInTime(ctx, f.app, func(ctx context.Context) iter.Seq2[client.OutputPage, error] {
		return c.ReadOutput(ctx, f.task.GetId(), sel, opts...)
	}, func(page client.OutputPage) error {
		attempts = page.Attempts
		return f.show(client.Update{Output: page.Output})
	})
	return attempts, err
}

// eachInTime visits the items of a long read. The call timeout applies to the wait for each of them.
func eachInTime[T any](ctx context.Context, a *app.App, items func(context.Context) iter.Seq2[T, error], visit func(T) error) error {
	limited, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	late := time.AfterFunc(a.Config.CallTimeout, func() { cancel(context.DeadlineExceeded) })
	defer late.Stop()
	for item, err := range items(limited) {
		if late.Stop(); err == nil {
			err = visit(item)
		}
		if err != nil {
			return err
		}
		late.Reset(a.Config.CallTimeout)
	}
	return nil
}

// finish prints what the task's record adds to the output that was shown: the rest of a command's output,
// or a handler's result. It fails if output is missing.
func (f *follower) finish(ctx context.Context, c *client.Client, opts ...client.ReadOption) error {
	defer f.endLine()
	if err := f.checkEnds(ctx, c, opts...); err != nil {
		return err
	}
	t, err := LoadResult(ctx, f.app, c, f.task)
	if err != nil {
		return err
	}
	if f.task = t; t.GetSpec().GetKind() == ProgramKind {
		return f.finishCommand()
	}
	f.reportCut()
	whole := f.last.fence == LastFence(t) && f.last.ended || !t.GetSpec().GetCompleteOutput() || t.GetState() != taskraftv1.TaskState_SUCCEEDED
	if !whole && f.last.fence != LastFence(t) { // only the masters know whether it wrote nothing
		last, err := LastAttemptOutput(ctx, f.app, c, t, opts...)
		if err != nil && !storesNoOutput(err) {
			return err
		}
		whole = err != nil || last.GetComplete() && last.GetSize() == 0
	}
	return cmp.Or(printLeft(f.app, t), f.verdict(whole || LastFence(t) == 0))
}

func (f *follower) finishCommand() error {
	t, kept := f.task, RecordedOutput(f.task)
	ended := t.GetEnded()
	reported := kept != nil && t.GetAttempt() == nil && len(ended) > 0 && commandresult.HasResult(ended[len(ended)-1])
	if reported {
		f.enter(LastFence(t), int(t.GetAttempts()))
	}
	last := f.last
	if stdout, stderr, whole := commandresult.LastAttemptOutput(t); whole && !last.holes && last.stdout <= len(stdout) && last.stderr <= len(stderr) {
		f.last.cut = 0
		rest := []client.Output{{Fence: last.fence, Data: stdout[last.stdout:]}, {Fence: last.fence, Data: stderr[last.stderr:], Stderr: true}}
		return cmp.Or(f.show(client.Update{Output: rest}), f.verdict(true))
	}
	if !f.shown || reported && last.stdout+last.stderr == 0 {
		if kept == nil {
			f.reportCut()
			return cmp.Or(printLeft(f.app, t), f.verdict(true))
		}
		f.missing += uint64(kept.StdoutDropped + kept.StderrDropped)
		return cmp.Or(printOutput(f.app, kept), f.verdict(kept.whole()))
	}
	f.reportCut()
	if reported && (last.cut > 0 || !last.ended && !last.holes && last.stdout+last.stderr < kept.leastSize()) {
		f.say("the end of the output, from the task's result:")
		return cmp.Or(printOutput(f.app, kept), f.verdict(false))
	}
	return f.verdict(true)
}

// finishAttempt is finish for the output of one attempt.
func (f *follower) finishAttempt(ctx context.Context, c *client.Client, number int, found []*taskraftv1.AttemptOutput, opts ...client.ReadOption) error {
	defer f.endLine()
	if len(found) == 0 {
		return exit.With(exit.NotFound, fmt.Sprintf("taskraft task get %d", f.task.GetId()), "task %d has no attempt %d", f.task.GetId(), number)
	}
	if err := f.checkEnds(ctx, c, opts...); err != nil {
		return err
	}
	a := found[0]
	if a.GetFence() == LastFence(f.task) && f.task.GetAttempt() == nil && f.task.GetSpec().GetKind() == ProgramKind {
		return f.finishCommand()
	}
	f.reportCut()
	if a.GetSize() == 0 {
		f.say("attempt %d has no stored output", number)
	}
	maybeSilent := a.GetSize() == 0 && (!f.task.GetSpec().GetCompleteOutput() || f.task.GetSpec().GetKind() == ProgramKind)
	return f.verdict(a.GetComplete() || maybeSilent || a.GetFence() == f.task.GetAttempt().GetFence())
}

// verdict fails if bytes were reported as lost, or if the output is not whole for another reason.
func (f *follower) verdict(whole bool) error {
	try := "submit the task with --complete-output"
	if f.task.GetSpec().GetCompleteOutput() {
		try = "check that the worker is up to date, that the output is below 1GiB, and that the masters have room for it (--output-bytes)"
	}
	if f.crashed && f.missing == 0 && whole {
		try = "the attempt ended without a report from its worker; --attempt N shows another attempt alone"
	}
	switch {
	case f.missing > 0:
		return exit.With(exit.Error, try, "task %d: %w: %d bytes are missing", f.task.GetId(), client.ErrOutputIncomplete, f.missing)
	case !whole, f.cutOff:
		return exit.With(exit.Error, try, "task %d: %w", f.task.GetId(), client.ErrOutputIncomplete)
	}
	return nil
}

// LastFence returns the fence of a task's present or last attempt; 0 if it never ran.
func LastFence(t *taskraftv1.Task) uint64 {
	if ended := t.GetEnded(); t.GetAttempt() == nil && len(ended) > 0 {
		return ended[len(ended)-1].GetFence()
	}
	return t.GetAttempt().GetFence()
}

// LastAttemptOutput describes the output of a task's last attempt; nil if it never ran.
func LastAttemptOutput(ctx context.Context, a *app.App, c *client.Client, t *taskraftv1.Task, opts ...client.ReadOption) (*taskraftv1.AttemptOutput, error) {
	return attemptOutput(ctx, a, c, t.GetId(), LastFence(t), opts...)
}

// attemptOutput describes the output of one attempt; nil if there is no such attempt.
func attemptOutput(ctx context.Context, a *app.App, c *client.Client, id, fence uint64, opts ...client.ReadOption) (*taskraftv1.AttemptOutput, error) {
	ctx, cancel := a.CallContext(ctx)
	defer cancel()
	for page, err := range c.ReadOutput(ctx, id, client.OutputSelector{Fence: fence}, opts...) {
		if err != nil {
			return nil, err
		}
		if len(page.Attempts) > 0 {
			return page.Attempts[0], nil
		}
	}
	return nil, nil
}

// storesNoOutput reports whether a read failed because the masters are too old, or the task's record is gone.
func storesNoOutput(err error) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && (e.Code == codes.Unimplemented || e.Code == codes.NotFound)
}

// printCommandOutput prints the output of a finished command's last attempt, and fails if a part is missing.
// It makes no call if the result has all of it.
func printCommandOutput(ctx context.Context, a *app.App, c *client.Client, t *taskraftv1.Task) error {
	f := follower{app: a, task: t}
	if _, _, whole := commandresult.LastAttemptOutput(t); !whole && LastFence(t) != 0 {
		if _, err := f.read(ctx, c, client.OutputSelector{Fence: LastFence(t)}); err != nil && !storesNoOutput(err) {
			return err
		}
	}
	return f.finish(ctx, c)
}

// outcomeOf returns how a command exits that has printed a finished task's output. The task's own failure
// decides the exit code, also if output is missing.
func outcomeOf(a *app.App, t *taskraftv1.Task, printed error) error {
	failed := StateError(t)
	if failed != nil && errors.Is(printed, client.ErrOutputIncomplete) {
		a.Warn("%v", printed)
		return failed
	}
	return cmp.Or(printed, failed)
}
