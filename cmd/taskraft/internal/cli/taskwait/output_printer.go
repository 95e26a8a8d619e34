package taskwait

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
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskarg"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskview"
	"github.com/taskraft/taskraft/internal/command/commandresult"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// OutputPrinter prints one task's output, and keeps track of the parts that are missing.
type OutputPrinter struct {
	App                  *app.App
	statusLine           *app.StatusLine
	Task                 *taskraftv1.Task
	earlierAttempts      []printedAttempt
	current              printedAttempt
	HasPrinted           bool   // some output has been printed
	lineOpen             bool   // the last printed line has no newline yet
	lostBytes            uint64 // the number of bytes that were reported as lost
	someAttemptTruncated bool   // the user was told that an attempt's output lacks its end
	workerCrashed        bool   // an attempt's output lacks its end, and its worker never reported an outcome
	// CheckAttemptsWithoutOutcome enables the notice about truncated output for attempts whose
	// worker never reported an outcome, as after a crash. A caller that waits for the task's
	// outcome leaves it false, because a retry has replaced such an attempt.
	CheckAttemptsWithoutOutcome bool
}

// printedAttempt records how much of one attempt's output has been printed.
type printedAttempt struct {
	fence                    uint64
	number                   int
	size                     uint64 // the offset after the last chunk
	stdoutBytes, stderrBytes int
	hasGaps                  bool   // the printed output has a gap, because bytes were lost
	unreportedLostBytes      uint64 // bytes missing after the printed bytes, not yet reported
	sawLastChunk             bool
}

// printNotice prints a message on its own line of stderr, between the task's output.
func (p *OutputPrinter) printNotice(format string, args ...any) {
	if p.lineOpen && !app.IsTerminal(p.App.Out) { // break the line on stderr, because stdout must stay as the task wrote it
		p.App.Info("")
	}
	p.endLine()
	p.App.Info("taskraft: "+format, args...)
}

// endLine terminates an unfinished line if stdout is a terminal.
func (p *OutputPrinter) endLine() {
	if p.lineOpen && app.IsTerminal(p.App.Out) {
		fmt.Fprintln(p.App.Out)
	}
	p.lineOpen = false
}

// PrintUpdate prints one update of a followed task.
func (p *OutputPrinter) PrintUpdate(u client.Update) error {
	if u.Task != nil {
		p.Task = u.Task
	}
	for _, o := range u.Output {
		p.statusLine.Clear()
		if err := p.printChunk(o); err != nil {
			return err
		}
	}
	if u.Progress != nil && !p.lineOpen {
		p.statusLine.Set(taskview.DescribeProgress(u.Progress))
	}
	return nil
}

func (p *OutputPrinter) printChunk(o client.Output) error {
	p.switchAttempt(o.Fence, o.Attempt)
	p.current.unreportedLostBytes += o.Dropped
	p.current.sawLastChunk = p.current.sawLastChunk || o.End
	p.current.size += o.Dropped + uint64(len(o.Data))
	if len(o.Data) == 0 {
		return nil
	}
	p.reportDropped()
	p.HasPrinted, p.lineOpen = true, o.Data[len(o.Data)-1] != '\n'
	to, errOut := ProgramStreams(p.App)
	count := &p.current.stdoutBytes
	if o.Stderr {
		to, count = errOut, &p.current.stderrBytes
	}
	*count += len(o.Data)
	_, err := to.Write(o.Data)
	return err
}

// switchAttempt makes the attempt with this fence the current attempt. It prints a heading if
// another attempt came before.
func (p *OutputPrinter) switchAttempt(fence uint64, number int) {
	if fence == p.current.fence {
		return
	}
	p.reportDropped()
	if p.current.fence != 0 {
		p.printNotice("attempt %d", number)
		p.earlierAttempts = append(p.earlierAttempts, p.current)
	}
	p.current = printedAttempt{fence: fence, number: number}
}

// reportDropped prints a notice about the bytes that were dropped since the last printed chunk, and
// counts them as lost.
func (p *OutputPrinter) reportDropped() {
	if n := p.current.unreportedLostBytes; n > 0 {
		p.printNotice("%d bytes before this are lost", n)
		p.lostBytes += n
		p.current.unreportedLostBytes = 0
		p.current.hasGaps = true
	}
}

// PrintStored prints the stored output that sel selects, and returns the selected attempts. The
// call timeout applies to each page.
func (p *OutputPrinter) PrintStored(ctx context.Context, c *client.Client, sel client.OutputSelector, opts ...client.ReadOption) (attempts []*taskraftv1.AttemptOutput, _ error) {
	err := ForEachWithTimeout(ctx, p.App, func(ctx context.Context) iter.Seq2[client.OutputPage, error] {
		return c.ReadOutput(ctx, p.Task.GetId(), sel, opts...)
	}, func(page client.OutputPage) error {
		attempts = page.Attempts
		return p.PrintUpdate(client.Update{Output: page.Output})
	})
	return attempts, err
}

// ForEachWithTimeout calls visit for each item of a long read. The call timeout applies to the wait
// for each item, and not to the whole read.
func ForEachWithTimeout[T any](ctx context.Context, a *app.App, items func(context.Context) iter.Seq2[T, error], visit func(T) error) error {
	readCtx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := time.AfterFunc(a.Config.CallTimeout, func() { cancel(context.DeadlineExceeded) })
	defer timer.Stop()
	for item, err := range items(readCtx) {
		timer.Stop()
		if err == nil {
			err = visit(item)
		}
		if err != nil {
			return err
		}
		timer.Reset(a.Config.CallTimeout)
	}
	return nil
}

// Finish completes the printed output from the task's record. For a command, it prints any output
// that only the result has. For a handler, it prints the result. It returns an error if output is
// missing.
func (p *OutputPrinter) Finish(ctx context.Context, c *client.Client, opts ...client.ReadOption) error {
	defer p.endLine()
	if err := p.warnOfTruncatedAttempts(ctx, c, opts...); err != nil {
		return err
	}
	t, err := taskview.LoadResult(ctx, p.App, c, p.Task)
	if err != nil {
		return err
	}
	p.Task = t
	if t.GetSpec().GetKind() == taskarg.ProgramKind {
		return p.finishCommand()
	}
	p.reportDropped()
	complete := (p.current.fence == LastFence(t) && p.current.sawLastChunk) || !t.GetSpec().GetCompleteOutput() || t.GetState() != taskraftv1.TaskState_SUCCEEDED
	// No chunk of the last attempt has arrived. Ask the masters whether that attempt wrote nothing,
	// or its output was lost.
	if !complete && p.current.fence != LastFence(t) {
		last, err := LastAttemptOutput(ctx, p.App, c, t, opts...)
		if err != nil && !isOutputUnavailable(err) {
			return err
		}
		complete = err != nil || (last.GetComplete() && last.GetSize() == 0)
	}
	return cmp.Or(printRecordedResult(p.App, t), p.checkComplete(complete || LastFence(t) == 0))
}

// finishCommand completes the printed output of a command task. The task's result contains all or a
// part of the output, so finishCommand prints from there whatever the stream did not deliver. It
// returns an error if output is still missing.
func (p *OutputPrinter) finishCommand() error {
	t, recorded := p.Task, RecordedOutput(p.Task)
	ended := t.GetEnded()
	reported := recorded != nil && t.GetAttempt() == nil && len(ended) > 0 && commandresult.HasResult(ended[len(ended)-1])
	if reported {
		p.switchAttempt(LastFence(t), int(t.GetAttempts()))
	}
	last := p.current
	if stdout, stderr, complete := commandresult.LastAttemptOutput(t); complete && !last.hasGaps && last.stdoutBytes <= len(stdout) && last.stderrBytes <= len(stderr) {
		p.current.unreportedLostBytes = 0
		rest := []client.Output{{Fence: last.fence, Data: stdout[last.stdoutBytes:]}, {Fence: last.fence, Data: stderr[last.stderrBytes:], Stderr: true}}
		return cmp.Or(p.PrintUpdate(client.Update{Output: rest}), p.checkComplete(true))
	}
	if !p.HasPrinted || (reported && last.stdoutBytes+last.stderrBytes == 0) {
		if recorded == nil {
			p.reportDropped()
			return cmp.Or(printRecordedResult(p.App, t), p.checkComplete(true))
		}
		p.lostBytes += uint64(recorded.StdoutDropped + recorded.StderrDropped)
		return cmp.Or(printRecordedOutput(p.App, recorded), p.checkComplete(recorded.isComplete()))
	}
	p.reportDropped()
	if reported && (last.unreportedLostBytes > 0 || (!last.sawLastChunk && !last.hasGaps && last.stdoutBytes+last.stderrBytes < recorded.minSize())) {
		p.printNotice("the end of the output, from the task's result:")
		return cmp.Or(printRecordedOutput(p.App, recorded), p.checkComplete(false))
	}
	return p.checkComplete(true)
}

// FinishAttempt completes the printed output of the single attempt that --attempt selects. It
// returns an error if that attempt does not exist, or if some of its output is missing.
func (p *OutputPrinter) FinishAttempt(ctx context.Context, c *client.Client, number int, found []*taskraftv1.AttemptOutput, opts ...client.ReadOption) error {
	defer p.endLine()
	if len(found) == 0 {
		return exit.With(exit.NotFound, fmt.Sprintf("taskraft task get %d", p.Task.GetId()), "task %d has no attempt %d", p.Task.GetId(), number)
	}
	if err := p.warnOfTruncatedAttempts(ctx, c, opts...); err != nil {
		return err
	}
	a := found[0]
	if a.GetFence() == LastFence(p.Task) && p.Task.GetAttempt() == nil && p.Task.GetSpec().GetKind() == taskarg.ProgramKind {
		return p.finishCommand()
	}
	p.reportDropped()
	if a.GetSize() == 0 {
		p.printNotice("attempt %d has no stored output", number)
	}
	mayBeEmpty := a.GetSize() == 0 && (!p.Task.GetSpec().GetCompleteOutput() || p.Task.GetSpec().GetKind() == taskarg.ProgramKind)
	return p.checkComplete(a.GetComplete() || mayBeEmpty || a.GetFence() == p.Task.GetAttempt().GetFence())
}

// checkComplete returns an error that wraps client.ErrOutputIncomplete if any output was reported
// as lost, or if complete is false.
func (p *OutputPrinter) checkComplete(complete bool) error {
	hint := "submit the task with --complete-output"
	if p.Task.GetSpec().GetCompleteOutput() {
		hint = "check that the worker is up to date, that the output is below 1GiB, and that the masters have room for it (--output-bytes)"
	}
	if p.workerCrashed && p.lostBytes == 0 && complete {
		hint = "the attempt ended without a report from its worker; --attempt N shows another attempt alone"
	}
	switch {
	case p.lostBytes > 0:
		return exit.With(exit.Error, hint, "task %d: %w: %d bytes are missing", p.Task.GetId(), client.ErrOutputIncomplete, p.lostBytes)
	case !complete, p.someAttemptTruncated:
		return exit.With(exit.Error, hint, "task %d: %w", p.Task.GetId(), client.ErrOutputIncomplete)
	}
	return nil
}

// LastFence returns the fence of a task's current or last attempt, or 0 if the task never ran.
func LastFence(t *taskraftv1.Task) uint64 {
	if ended := t.GetEnded(); t.GetAttempt() == nil && len(ended) > 0 {
		return ended[len(ended)-1].GetFence()
	}
	return t.GetAttempt().GetFence()
}

// LastAttemptOutput returns the metadata of the stored output of a task's last attempt, or nil if
// the task never ran.
func LastAttemptOutput(ctx context.Context, a *app.App, c *client.Client, t *taskraftv1.Task, opts ...client.ReadOption) (*taskraftv1.AttemptOutput, error) {
	return getAttemptOutput(ctx, a, c, t.GetId(), LastFence(t), opts...)
}

// getAttemptOutput returns the metadata of one attempt's stored output, or nil if there is no such
// attempt.
func getAttemptOutput(ctx context.Context, a *app.App, c *client.Client, id, fence uint64, opts ...client.ReadOption) (*taskraftv1.AttemptOutput, error) {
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

// isOutputUnavailable reports whether reading stored output failed because the task's record no
// longer exists.
func isOutputUnavailable(err error) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && e.Code == codes.NotFound
}

// printCommandOutput prints the output of a finished command's last attempt, and returns an error
// if a part is missing. It does not read the stored output if the result contains all of the
// output.
func printCommandOutput(ctx context.Context, a *app.App, c *client.Client, t *taskraftv1.Task) error {
	p := OutputPrinter{App: a, Task: t}
	if _, _, complete := commandresult.LastAttemptOutput(t); !complete && LastFence(t) != 0 {
		if _, err := p.PrintStored(ctx, c, client.OutputSelector{Fence: LastFence(t)}); err != nil && !isOutputUnavailable(err) {
			return err
		}
	}
	return p.Finish(ctx, c)
}

// combineOutcome returns the final error of a command that prints a finished task's output.
// printErr is the error from printing, if any. If the task failed, its failure determines the exit
// code, and missing output is only a warning.
func combineOutcome(a *app.App, t *taskraftv1.Task, printErr error) error {
	taskErr := StateError(t)
	if taskErr != nil && errors.Is(printErr, client.ErrOutputIncomplete) {
		a.Warn("%v", printErr)
		return taskErr
	}
	return cmp.Or(printErr, taskErr)
}
