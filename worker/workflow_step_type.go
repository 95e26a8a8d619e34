package worker

import (
	"context"
	"fmt"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// stepConflictTimeout applies when a new step has the name of a recorded child task, or the
// reverse. It is how long checkStepType waits for another goroutine of the handler to use the
// recorded one, which shows that there is no conflict.
const stepConflictTimeout = 5 * time.Second

// checkStepType detects a new step that has the name of a recorded child task, and the reverse.
// That usually means that the handler's code has changed, and the new one would repeat the effect
// of the recorded one. There is no conflict if the handler uses both, so checkStepType waits up to
// timeout for it to use the recorded one.
//
// On a conflict the run stops, so that the handler neither falls back nor compensates, and its
// task fails permanently.
func (wf *workflowRun) checkStepType(ctx context.Context, id stepID, timeout time.Duration) error {
	other := stepID{kind: taskraftv1.StepKind_STEP_CALL, name: id.name}
	was := "child task"
	is := "step"
	if id.kind == other.kind {
		other.kind, was, is = taskraftv1.StepKind_STEP_RUN, is, was
	}
	wf.mu.Lock()
	defer wf.mu.Unlock()
	for deadline := time.Now().Add(timeout); wf.stopErr == nil; {
		if !wf.isRecordedButUnclaimed(other) {
			return nil
		}
		if !time.Now().Before(deadline) {
			wf.stopErr = Permanent(fmt.Errorf("%q is recorded as a %s, but the handler now uses it for a %s: "+
				"restore the old code for this task, or use another name to do it again", id.name, was, is))
			break
		}
		if wf.stepIDClaimed == nil {
			wf.stepIDClaimed = make(chan struct{})
		}
		claimed, handlerCtx := wf.stepIDClaimed, handlerContext(ctx)
		wf.mu.Unlock()
		select {
		case <-claimed:
		case <-handlerCtx.Done():
		case <-time.After(time.Until(deadline)):
		}
		wf.mu.Lock()
		if handlerCtx.Err() != nil {
			return context.Cause(handlerCtx)
		}
	}
	return &parkError{name: id.name}
}

// isRecordedButUnclaimed reports whether an earlier attempt has recorded or started the step or
// wait id, and this run of the handler has not used it yet. The caller must hold wf.mu.
func (wf *workflowRun) isRecordedButUnclaimed(id stepID) bool {
	done, _ := wf.history.find(id)
	return (done != nil || wf.openWaits[id] != nil) && !wf.claimed[id]
}

// callConflictsWithStep reports whether p starts a child task with the name of a recorded step that
// this run of the handler has not used. The caller must hold wf.mu.
func (wf *workflowRun) callConflictsWithStep(p *taskraftv1.Park) bool {
	return p.GetCall() != nil && wf.isRecordedButUnclaimed(stepID{kind: taskraftv1.StepKind_STEP_RUN, name: p.GetName()})
}

// checkCallTypes checks the waits that are about to be sent to the masters. It returns an error if
// one of them starts a child task whose name the history records as a step. See checkStepType.
func (wf *workflowRun) checkCallTypes(ctx context.Context, start []*taskraftv1.Park, timeout time.Duration) error {
	for _, p := range start {
		if p.GetCall() == nil {
			continue
		}
		if err := wf.checkStepType(ctx, parkID(p), timeout); err != nil {
			return err
		}
	}
	return nil
}
