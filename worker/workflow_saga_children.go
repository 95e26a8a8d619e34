package worker

import (
	"context"
	"slices"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// isInFailedGroup reports whether ctx belongs to a saga, and was cancelled by a final error, such as that of
// another branch. No child task starts with such a context.
func isInFailedGroup(ctx context.Context) bool {
	return sagaFrom(ctx) != nil && ctx.Err() != nil && isFinal(context.Cause(ctx))
}

// stopChildrenOfFailedSaga is called when the handler has cancelled the context of the wait w. If w only
// waits for child tasks in a failed group, it cancels the children and returns true. The branch must then
// go on waiting for their outcomes: a child may have succeeded all the same, and only this branch can add its
// compensation.
func (h *history) stopChildrenOfFailedSaga(ctx context.Context, w *branchWait) bool {
	isOtherWait := func(p *futurePart) bool { return p.park.GetKind() != taskraftv1.StepKind_STEP_CALL }
	if !isInFailedGroup(ctx) || len(w.cases) > 1 || slices.ContainsFunc(w.cases[0].parts, isOtherWait) {
		return false
	}
	started := h.cancelChildren(w.cases[0].parts)
	if len(started) == 0 {
		return true
	}
	// The masters record the cancellation of a child without waking the task, so a timer does that.
	timer := h.claimMarker(taskraftv1.StepKind_STEP_SLEEP, started[0].name, "after cancelling").toPark()
	timer.Patience = durationpb.New(0)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.stepCount++
	h.pendingStarts = append(h.pendingStarts, timer)
	h.nestedWait = true // only a replay gets the outcomes
	return true
}

// cancelChildren cancels the child tasks of a future that have no outcome yet, and returns those that the
// masters have started. The future no longer waits for the others.
func (h *history) cancelChildren(parts []*futurePart) (started []stepID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	var unfinished []stepID
	for _, p := range parts {
		id := parkID(p.park)
		if done, _ := h.find(id); done != nil || p.cancelled {
			continue
		}
		unfinished = append(unfinished, id)
		if _, isOpen := h.openWaits[id]; isOpen {
			started = append(started, id)
		} else {
			p.cancelled = true
		}
	}
	h.cancelWaits(unfinished...)
	return started
}
