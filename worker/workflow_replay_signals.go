package worker

import (
	"slices"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// unusedSignals returns the names of the signals that earlier runs received, but this run has not
// waited for. The caller must hold wf.mu.
func (wf *workflowRun) unusedSignals() (names []string) {
	received := wf.receivedSignalCounts()
	for _, s := range wf.history.steps {
		name := s.GetName()
		unused := isSignal(s.GetKind()) && s != wf.cancellation && wf.examinedSignals[name] <= s.GetIndex() && s.GetIndex() < received[name]
		if unused && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// receivedSignalCounts returns, for each signal name, how many signals the history proves that the
// handler has received.
//
// If a signal arrives before the handler waits for it, the handler consumes it without telling the
// masters. The history then shows that it was received only if the handler has answered it, or has
// waited for a later signal of that name.
func (wf *workflowRun) receivedSignalCounts() map[string]uint32 {
	counts := make(map[string]uint32)
	for _, s := range wf.history.steps {
		if isSignal(s.GetKind()) && (s.GetSince() != nil || s.GetAnswered()) {
			counts[s.GetName()] = max(counts[s.GetName()], s.GetIndex()+1)
		}
	}
	for _, w := range wf.history.waits {
		if isSignal(w.GetKind()) {
			counts[w.GetName()] = max(counts[w.GetName()], w.GetIndex())
		}
	}
	return counts
}

func isSignal(kind taskraftv1.StepKind) bool {
	return kind == taskraftv1.StepKind_STEP_SIGNAL || kind == taskraftv1.StepKind_STEP_REPEATED_SIGNAL
}
