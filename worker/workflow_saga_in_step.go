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

// rejectCompensationInStep stops the run if the named compensation is being added inside a step, where a
// replay would not add it. A branch gives up the turn while its step runs. The caller must hold wf.mu.
func (wf *workflowRun) rejectCompensationInStep(name string) {
	if !wf.isScheduled() || len(wf.scheduler.stepping) == 0 || wf.stopErr != nil {
		return
	}
	s, caller := wf.scheduler, currentGoroutine()
	isCaller := func(b *branch) bool { return b != nil && b.goroutine == caller }
	if isCaller(s.holder) || isCaller(s.stalled) {
		return
	}
	wf.stopErr = Permanent(fmt.Errorf("compensation %q is added inside a step, which a replay skips: "+
		"add the compensation before or after the step, and retry the task", name))
	for step, b := range s.stepping {
		if isCaller(b) {
			mapPut(&wf.rejectedSagas, step, wf.stopErr)
		}
	}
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
