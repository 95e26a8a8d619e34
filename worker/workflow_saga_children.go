package worker

import (
	"context"
	"slices"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// isInEndingSaga reports whether ctx belongs to a saga, and was cancelled by a final error, such as that of
// another branch, or because the whole saga has lost a race. No child task starts with such a context.
func isInEndingSaga(ctx context.Context) bool {
	s := sagaFrom(ctx)
	return s != nil && ctx.Err() != nil && (isFinal(context.Cause(ctx)) || context.Cause(s.ctx) == context.Canceled)
}

// isLeftBehind reports whether the handler has returned while the saga of w was waiting for w.
func (wf *workflowRun) isLeftBehind(w *branchWait) bool {
	wf.mu.Lock()
	defer wf.mu.Unlock()
	return w.saga != nil && w.saga.isLost && wf.winningPosition(w) >= wf.scheduler.cursor
}

// stopChildrenOfEndingSaga is called when the saga of the wait w is about to compensate. If w only waits for
// child tasks, it cancels them and returns true. The branch must then go on waiting for their outcomes: a
// running child may still succeed, and only this branch can add its compensation.
func (wf *workflowRun) stopChildrenOfEndingSaga(w *branchWait) bool {
	isOtherWait := func(p *futurePart) bool { return p.park.GetKind() != taskraftv1.StepKind_STEP_CALL }
	if len(w.cases) > 1 || slices.ContainsFunc(w.cases[0].parts, isOtherWait) {
		return false
	}
	started := wf.cancelChildren(w)
	if len(started) == 0 {
		return true
	}
	// The masters record the cancellation of a child without waking the task, so a timer does that.
	timer := wf.claimMarker(taskraftv1.StepKind_STEP_SLEEP, started[0].name, "after cancelling").toPark()
	timer.Patience = durationpb.New(0)
	wf.mu.Lock()
	defer wf.mu.Unlock()
	wf.stepCount++
	wf.pendingStarts = append(wf.pendingStarts, timer)
	wf.nestedWait = true // only a replay gets the outcomes
	return true
}

// cancelChildren cancels the child tasks of w that have no outcome yet, and returns those that the masters
// have started. From now on, w waits only for those, and the end of its saga does not end it.
func (wf *workflowRun) cancelChildren(w *branchWait) (started []stepID) {
	wf.mu.Lock()
	defer wf.mu.Unlock()
	w.saga = nil
	var unfinished []stepID
	for _, p := range w.cases[0].parts {
		id := parkID(p.park)
		if done, _ := wf.history.find(id); done != nil || p.cancelled {
			continue
		}
		unfinished = append(unfinished, id)
		if _, isOpen := wf.openWaits[id]; isOpen {
			started = append(started, id)
		} else {
			p.cancelled = true
		}
	}
	wf.cancelWaits(unfinished...)
	return started
}
