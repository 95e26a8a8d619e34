package worker

import (
	"context"
	"fmt"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// claimTimeout is how long another goroutine of a handler has to ask for a recorded step.
const claimTimeout = 5 * time.Second

// checkStepType keeps a new step from repeating the effect of a child task with its name, and the reverse. That follows a change of
// the code, unless the handler asks for the recorded one too, which it may still do within patience.
//
// The handler gets ErrParked, so that it neither falls back nor compensates, and its task fails permanently.
func (h *history) checkStepType(ctx context.Context, id stepID, timeout time.Duration) error {
	other, was, is := stepID{kind: taskraftv1.StepKind_STEP_CALL, name: id.name}, "child task", "step"
	if id.kind == other.kind {
		other.kind, was, is = taskraftv1.StepKind_STEP_RUN, is, was
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for deadline := time.Now().Add(timeout); h.mismatchErr == nil; {
		if !h.isRecordedButUnclaimed(other) {
			return nil
		}
		if !time.Now().Before(deadline) {
			h.mismatchErr = Permanent(fmt.Errorf("%q is recorded as a %s, but the handler now uses it for a %s: "+
				"restore the old code for this task, or use another name to do it again", id.name, was, is))
			break
		}
		if h.claimWakeup == nil {
			h.claimWakeup = make(chan struct{})
		}
		claimed, handlerCtx := h.claimWakeup, handlerContext(ctx)
		h.mu.Unlock()
		select {
		case <-claimed:
		case <-handlerCtx.Done():
		case <-time.After(time.Until(deadline)):
		}
		if h.mu.Lock(); handlerCtx.Err() != nil {
			return context.Cause(handlerCtx)
		}
	}
	return &parkError{name: id.name}
}

// isRecordedButUnclaimed reports whether an earlier attempt has a step or a wait that the handler has not asked for. Called with mu held.
func (h *history) isRecordedButUnclaimed(id stepID) bool {
	done, _ := h.find(id)
	return (done != nil || h.openWaits[id] != nil) && !h.claimed[id]
}

// callChangesType is called with mu held.
func (h *history) callChangesType(p *taskraftv1.Park) bool {
	return p.GetCall() != nil && h.isRecordedButUnclaimed(stepID{kind: taskraftv1.StepKind_STEP_RUN, name: p.GetName()})
}

// checkCallTypes is checkStepType for the calls among waits that are about to be sent.
func (h *history) checkCallTypes(ctx context.Context, start []*taskraftv1.Park, timeout time.Duration) error {
	for _, p := range start {
		if p.GetCall() == nil {
			continue
		}
		if err := h.checkStepType(ctx, parkID(p), timeout); err != nil {
			return err
		}
	}
	return nil
}
