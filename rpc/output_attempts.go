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

// taskOutput joins a task's record with its output, to say what is missing.
type taskOutput struct {
	task     *fsm.Task
	reader   *output.Reader
	view     *output.View
	attempts []*taskraftv1.AttemptOutput // by fence
}

// openOutputView returns a task's stored output together with that in the leader's memory.
func openOutputView(ctx context.Context, r *output.Reader, t *fsm.Task, from output.Position, live []leader.Output) (*output.View, error) {
	v, err := r.View(ctx, t.ID, from, live)
	if err == nil && t.CompleteOutput && t.Fence != 0 && !t.Redeemable {
		v.StopAtOpenGap(t.Fence, live)
	}
	return v, err
}

// refresh takes a view, and describes the attempts. sawAll says that the view has all acknowledged output.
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
		// An attempt that writes nothing leaves no trace. With complete output, its report proves that it wrote
		// nothing. That does not hold for a command that ran, whose output may have been only in its result.
		if a, hasOutput := o.findOrAddAttempt(e.Fence, number); !hasOutput {
			neverStarted := e.Fence == o.resultFence() && len(t.Result) == 0 && len(t.Payload) > 0 // the archive can drop both
			ran := t.Kind == commandresult.Kind && t.ContentType != fsm.SealedType && !neverStarted
			a.Complete = t.CompleteOutput && e.Verb != fsm.VerbNone && !ran && sawAll && o.reader.IsCompleteSince(e.StartedAt)
		}
		number = max(number, 1) - 1
	}
	return nil
}

// findOrAddAttempt returns the description of an attempt, and adds it if there was none.
func (o *taskOutput) findOrAddAttempt(fence uint64, number uint32) (_ *taskraftv1.AttemptOutput, existed bool) {
	i, found := slices.BinarySearchFunc(o.attempts, fence, func(a *taskraftv1.AttemptOutput, fence uint64) int { return cmp.Compare(a.Fence, fence) })
	if !found {
		o.attempts = slices.Insert(o.attempts, i, &taskraftv1.AttemptOutput{Fence: fence})
	}
	o.attempts[i].Attempt = cmp.Or(o.attempts[i].Attempt, number)
	return o.attempts[i], found
}

// selectAttempt keeps the latest attempt with a number and a fence, of which either may be 0 for any. It returns
// its fence, or 0 if there is no such attempt.
func (o *taskOutput) selectAttempt(number uint32, fence uint64) uint64 {
	o.attempts = slices.DeleteFunc(o.attempts, func(a *taskraftv1.AttemptOutput) bool {
		return number != 0 && a.Attempt != number || fence != 0 && a.Fence != fence
	})
	fence = 0
	if n := len(o.attempts); n > 0 {
		fence, o.attempts = o.attempts[n-1].Fence, o.attempts[n-1:]
	}
	o.view.KeepOnly(fence)
	return fence
}

// resultFence returns the attempt that the task's result is of; 0 if that is not the last one.
func (o *taskOutput) resultFence() uint64 {
	t := o.task
	if n := len(t.Ended); t.Fence == 0 && t.Attempts > 0 && n > 0 && (t.Ended[n-1].Cause == fsm.CauseCompleted || t.Ended[n-1].Cause == fsm.CauseFailed) {
		return t.Ended[n-1].Fence
	}
	return 0
}

// useResult takes the output of a command's last attempt from its result, if only that has all of it, and then
// returns the attempt's fence. A result does not say how the two streams were interleaved, so a reader never
// changes between the store and the result within an attempt: before is what the previous page returned.
func (o *taskOutput) useResult(at output.Position, prevFence uint64) uint64 {
	n := len(o.attempts)
	if o.task.Kind != commandresult.Kind || n == 0 {
		return 0
	}
	a := o.attempts[n-1]
	if a.Fence != o.resultFence() || a.Complete && prevFence != a.Fence {
		return 0
	}
	stdout, stderr, whole := commandresult.CompleteOutput(o.task.Result)
	if !whole || prevFence != a.Fence && at.Fence == a.Fence && at.Offset > 0 && len(stdout) > 0 && len(stderr) > 0 {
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
	a.Size, a.Missing, a.Complete = c.Offset, 0, true
	return a.Fence
}
