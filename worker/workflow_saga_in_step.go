package worker

import (
	"context"
	"fmt"
)

// rejectSagaInStep stops the run, because a saga has started inside the named step. A cancelled task does
// not run a step, so the saga could not compensate.
func (wf *workflowRun) rejectSagaInStep(ctx context.Context, step string) error {
	err := fmt.Errorf("a saga starts inside step %q, where a cancellation could not undo it: "+
		"start the saga outside the step, or in a child task, and retry the task", step)
	if compensationCallFrom(ctx) != nil {
		err = fmt.Errorf("a saga starts inside a compensation, in %q: call its steps there without a saga, and retry the task", step)
	}
	wf.mu.Lock()
	mapPut(&wf.rejectedSagas, step, err)
	wf.mu.Unlock()
	return wf.stopWith(Permanent(err))
}

// checkRejectedSaga returns the outcome of a try. A step with a rejected saga has not done its work, so
// neither it nor an enclosing step may be recorded, even if they drop the error. The caller must hold wf.mu.
func (wf *workflowRun) checkRejectedSaga(try stepTry) error {
	err, isRejected := wf.rejectedSagas[try.name]
	if !isRejected {
		return try.err
	}
	if try.outer != "" {
		wf.rejectedSagas[try.outer] = err
	}
	return Permanent(&unrecordedOutcomeError{err})
}
