package worker

import (
	"context"
	"slices"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// stopChildrenOfFailedSaga is called when the handler has cancelled the context of the wait w. If w is a
// saga's wait for child tasks, and a final error such as that of another branch is the cause, it cancels
// the children and returns true. The branch must then go on waiting for their outcomes: a child may have
// succeeded all the same, and only this branch can add its compensation.
func (h *history) stopChildrenOfFailedSaga(ctx context.Context, w *branchWait) bool {
	if w.saga == nil || len(w.cases) > 1 || !isFinal(context.Cause(ctx)) {
		return false
	}
	unfinished, ok := h.unfinishedChildren(w.cases[0].parts)
	if !ok {
		return false
	}
	// The masters already stop the children of a cancelled task. Those that have not started get no outcome.
	if len(unfinished) == 0 || h.isCancelled() {
		return len(unfinished) == 0
	}
	// The masters record the cancellation of a child without waking the task, so a timer does that.
	timer := h.claimMarker(taskraftv1.StepKind_STEP_SLEEP, unfinished[0].name, "after cancelling").toPark()
	timer.Patience = durationpb.New(0)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.cancelWaits(unfinished...)
	h.stepCount++
	h.pendingStarts = append(h.pendingStarts, timer)
	h.nestedWait = true // only a replay gets the outcomes
	return true
}

// unfinishedChildren returns the child tasks of a future that have no outcome yet. It returns false if the
// future has another kind of wait, or a child that the masters have not been asked to start.
func (h *history) unfinishedChildren(parts []*futurePart) (unfinished []stepID, ok bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if slices.ContainsFunc(parts, func(p *futurePart) bool { return p.park.GetKind() != taskraftv1.StepKind_STEP_CALL }) {
		return nil, false
	}
	for _, p := range parts {
		id := parkID(p.park)
		if done, _ := h.find(id); done != nil || p.cancelled {
			continue
		}
		if _, isOpen := h.openWaits[id]; !isOpen {
			return nil, false
		}
		unfinished = append(unfinished, id)
	}
	return unfinished, true
}
