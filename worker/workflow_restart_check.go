package worker

import (
	"context"
	"fmt"
	"slices"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// A restart carries over the signals that its run has not received. If an earlier run has gone
// further, the restarted handler would receive some of them again, and repeat their steps under new
// keys.

// checkLeftBehind detects a restart before a signal that an earlier run has handled.
func (wf *workflowRun) checkLeftBehind(ctx context.Context) error {
	wf.mu.Lock()
	left := wf.unreceivedSignals()
	request := findAnswered(left)
	signal, certain := wf.findHandled(left, sealerFrom(ctx))
	wf.mu.Unlock()
	if request != nil {
		reason := disagreement(request, "answered", "restarts before it", restoreRemedy)
		if err := wf.disagree(ctx, request, request.GetOutcomeBinding(), reason); err != nil {
			return err
		}
	}
	if signal == nil {
		return nil
	}
	was := "may have been"
	if certain {
		was = "was"
	}
	reason := fmt.Errorf("signal %q number %d %s handled, but this replay restarts before it: %s", signal.GetName(), signal.GetIndex()+1, was, restoreRemedy)
	return wf.disagree(ctx, signal, true, reason)
}

// unreceivedSignals returns the signals that a restart would carry over. It ignores the names that
// this run has not waited for, because new code may have removed them. The caller must hold wf.mu.
func (wf *workflowRun) unreceivedSignals() (left []*taskraftv1.Step) {
	for _, s := range wf.history.steps {
		name := s.GetName()
		unreceived := wf.examinedSignals[name] > 0 && s.GetIndex() >= wf.received[name]
		// A wait rejects a request that it cannot decode, even if it receives nothing.
		if isSignal(s.GetKind()) && s.GetError() == "" && unreceived && !wf.replied[requestID(s)] {
			left = append(left, s)
		}
	}
	return left
}

// findAnswered returns the first of these signals that has a binding outcome, or else any outcome.
// It returns nil if there is none.
func findAnswered(signals []*taskraftv1.Step) (found *taskraftv1.Step) {
	for _, s := range signals {
		if s.GetAnswered() && (found == nil || (s.GetOutcomeBinding() && !found.GetOutcomeBinding())) {
			found = s
		}
	}
	return found
}

// findHandled returns one of these signals that has no answer, and is followed by work that this
// run has not reached. certain means that an earlier run has received it. Otherwise new code may
// only have removed a step. The caller must hold wf.mu.
func (wf *workflowRun) findHandled(signals []*taskraftv1.Step, sealer Sealer) (found *taskraftv1.Step, certain bool) {
	if len(signals) == 0 {
		return nil, false
	}
	end, received := wf.lastUnreachedWork(sealer), wf.receivedSignalCounts()
	for _, s := range signals {
		_, position := wf.history.find(requestID(s))
		switch {
		case s.GetAnswered() || position >= end:
		case s.GetIndex() < received[s.GetName()]:
			return s, true
		case found == nil:
			found = s
		}
	}
	return found, false
}

// lastUnreachedWork returns the position of the last step or child task that this run has not asked
// for, or -1. The caller must hold wf.mu.
func (wf *workflowRun) lastUnreachedWork(sealer Sealer) int {
	isUnreached := func(kind taskraftv1.StepKind, name string) bool {
		return kind != taskraftv1.StepKind_STEP_SLEEP && wf.isUnused(kind, name)
	}
	if slices.ContainsFunc(wf.history.waits, func(w *taskraftv1.StepWait) bool { return isUnreached(w.GetKind(), w.GetName()) }) {
		return len(wf.history.steps)
	}
	for position, s := range slices.Backward(wf.history.steps) {
		if isUnreached(s.GetKind(), s.GetName()) && !isNestedStep(s, sealer) {
			return position
		}
	}
	return -1
}
