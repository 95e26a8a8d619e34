package worker

import (
	"context"
	"fmt"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// The masters learn that a task's last saga has closed only from a suspension. Until then, they interrupt a
// child task for a compensating run, and its parent gets no result to undo. So a child reports that end before
// its next step. If a cancellation comes first, the saga counts as open.

// reportClosedSagas suspends a child task briefly before a step, if its last saga has closed. Another branch
// may open a saga before each such suspension, so a step gets only one.
func (wf *workflowRun) reportClosedSagas(ctx context.Context, step string) error {
	const note = "checking waits"
	if !attemptFrom(ctx).isChild || ctx.Value(stepNameKey{}) != nil {
		return nil
	}
	wf.mu.Lock()
	isDue := wf.isScheduled() && wf.hasSpareSagaWait()
	if isDue {
		marker, _ := wf.history.find(stepID{kind: taskraftv1.StepKind_STEP_SLEEP, name: markerName(step, note)})
		isDue = marker == nil
	}
	wf.mu.Unlock()
	if !isDue {
		return nil
	}
	return wf.catchUp(ctx, step, note)
}

// reopenUnreportedSaga is called when no branch of a cancelled task can continue. It makes the last saga of a
// child task compensate, or stops the task if other work has followed that saga. The caller must hold workflowRun.mu.
func (s *scheduler) reopenUnreportedSaga() {
	wf, last := s.workflow, s.workflow.unreportedSaga
	if last == nil {
		return
	}
	_, end := wf.history.find(cancellationID)
	for _, later := range wf.history.steps[min(last.cursor, end):end] {
		isWork := later.GetKind() == taskraftv1.StepKind_STEP_RUN || later.GetKind() == taskraftv1.StepKind_STEP_CALL
		if isWork && !markerSuffix.MatchString(later.GetName()) {
			s.stop(Permanent(fmt.Errorf("the child task was cancelled after its saga had completed and %q had ended, "+
				"so nothing has undone its work: check its steps, and undo them by hand", later.GetName())))
			return
		}
	}
	wf.reopenSaga(*last)
}
