package rpc

import (
	"cmp"
	"context"
	"slices"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/output"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/command/commandresult"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// taskOutput combines a task's record with its output, in order to determine which output is
// missing.
type taskOutput struct {
	task     *fsm.Task
	reader   *output.Reader
	view     *output.View
	attempts []*taskraftv1.AttemptOutput // sorted by fencing token
}

// openOutputView returns a view of a task's stored output, merged with the live output from the
// leader's memory.
func openOutputView(ctx context.Context, r *output.Reader, t *fsm.Task, from output.Position, live []leader.Output) (*output.View, error) {
	v, err := r.View(ctx, t.ID, from, live)
	if err == nil && t.CompleteOutput && t.Fence != 0 && !t.Redeemable {
		v.StopAtOpenGap(t.Fence, live)
	}
	return v, err
}

// refresh opens a new view of the output, and rebuilds o.attempts. sawAll means that the view
// includes all acknowledged output.
func (o *taskOutput) refresh(ctx context.Context, live []leader.Output, sawAll bool) (err error) {
	t := o.task
	if o.view, err = openOutputView(ctx, o.reader, t, output.Position{}, live); err != nil {
		return err
	}
	o.attempts = nil
	for _, a := range o.view.Attempts() {
		o.attempts = append(o.attempts, &taskraftv1.AttemptOutput{
			Fence: a.Fence, Attempt: a.Number, Size: a.Size, Missing: a.Missing, Complete: a.Ended && a.Missing == 0,
		})
	}
	number := t.Attempts
	if t.Fence != 0 && !t.Redeemable {
		a, _ := o.findOrAddAttempt(t.Fence, number)
		a.Complete, number = false, max(number, 1)-1
	}
	for _, e := range slices.Backward(t.Ended) {
		// An attempt without stored output either wrote nothing, or its output is missing. If the
		// task requires complete output, the attempt's report proves that it wrote nothing. The
		// exception is a command that ran, because its output may have been only in its result.
		if a, hasOutput := o.findOrAddAttempt(e.Fence, number); !hasOutput {
			// An empty result means that the command never started, but only if the record still
			// has its payload. The archive can drop both the result and the payload.
			neverStarted := e.Fence == o.resultFence() && len(t.Result) == 0 && len(t.Payload) > 0
			ran := t.Kind == commandresult.Kind && t.ContentType != fsm.SealedType && !neverStarted
			a.Complete = t.CompleteOutput && e.Verb != fsm.VerbNone && !ran && sawAll && o.reader.IsCompleteSince(e.StartedAt)
		}
		number = max(number, 1) - 1
	}
	return nil
}

// findOrAddAttempt returns the entry of o.attempts for a fencing token, and adds it if it is
// missing.
func (o *taskOutput) findOrAddAttempt(fence uint64, number uint32) (_ *taskraftv1.AttemptOutput, existed bool) {
	i, found := slices.BinarySearchFunc(o.attempts, fence, func(a *taskraftv1.AttemptOutput, fence uint64) int { return cmp.Compare(a.Fence, fence) })
	if !found {
		o.attempts = slices.Insert(o.attempts, i, &taskraftv1.AttemptOutput{Fence: fence})
	}
	o.attempts[i].Attempt = cmp.Or(o.attempts[i].Attempt, number)
	return o.attempts[i], found
}

// selectAttempt narrows the output to the latest attempt that matches number and fence, either of
// which may be 0 to match any. It returns that attempt's fencing token, or 0 if none matches.
func (o *taskOutput) selectAttempt(number uint32, fence uint64) uint64 {
	o.attempts = slices.DeleteFunc(o.attempts, func(a *taskraftv1.AttemptOutput) bool {
		return (number != 0 && a.Attempt != number) || (fence != 0 && a.Fence != fence)
	})
	fence = 0
	if n := len(o.attempts); n > 0 {
		fence, o.attempts = o.attempts[n-1].Fence, o.attempts[n-1:]
	}
	o.view.KeepOnly(fence)
	return fence
}

// resultFence returns the fencing token of the attempt that produced the task's result, or 0 if
// that is not the last attempt.
func (o *taskOutput) resultFence() uint64 {
	t := o.task
	if n := len(t.Ended); t.Fence == 0 && t.Attempts > 0 && n > 0 && (t.Ended[n-1].Cause == fsm.CauseCompleted || t.Ended[n-1].Cause == fsm.CauseFailed) {
		return t.Ended[n-1].Fence
	}
	return 0
}

// useResultAsOutput makes the view serve the output of a command's last attempt from the task's
// result. It does so if the result has all of that output and the output store does not. It returns
// the attempt's fencing token in that case, and otherwise 0.
//
// A result does not record how stdout and stderr were interleaved, so a reader must not switch
// between the store and the result within an attempt. To prevent that, pass the return value for
// the previous page as prevFence.
func (o *taskOutput) useResultAsOutput(at output.Position, prevFence uint64) uint64 {
	n := len(o.attempts)
	if o.task.Kind != commandresult.Kind || n == 0 {
		return 0
	}
	a := o.attempts[n-1]
	if a.Fence != o.resultFence() || (a.Complete && prevFence != a.Fence) {
		return 0
	}
	stdout, stderr, whole := commandresult.CompleteOutput(o.task.Result)
	if !whole || (prevFence != a.Fence && at.Fence == a.Fence && at.Offset > 0 && len(stdout) > 0 && len(stderr) > 0) {
		return 0
	}
	var chunks []output.Chunk
	c := output.Chunk{Task: o.task.ID, Fence: a.Fence, Attempt: a.Attempt}
	for i, data := range [][]byte{stdout, stderr} {
		c.Stream = uint8(taskraftv1.OutputStream_STDOUT) + uint8(i)
		for c.Data = range slices.Chunk(data, leader.MaxLiveOutputBytes) {
			chunks = append(chunks, c)
			c.Offset += uint64(len(c.Data))
		}
	}
	c.Data, c.End = nil, true
	o.view.Replace(a.Fence, append(chunks, c))
	a.Size = c.Offset
	a.Missing = 0
	a.Complete = true
	return a.Fence
}
