package worker

import (
	"maps"
	"slices"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// unusedSignals returns the names of the signals that earlier runs have received, and this one has not asked for. Called with
// mu held.
func (h *history) unusedSignals() (names []string) {
	received, asked := h.knownReceipts(), h.askedSignals()
	for _, s := range h.steps {
		name := s.GetName()
		unused := isSignal(s.GetKind()) && asked[name] <= s.GetIndex() && s.GetIndex() < received[name]
		if unused && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// knownReceipts returns for each name how many signals the history shows to have been received. A handler takes an early
// signal without telling the masters, so only an answer or a later wait reveals that.
func (h *history) knownReceipts() map[string]uint32 {
	counts := make(map[string]uint32)
	for _, s := range h.steps {
		if isSignal(s.GetKind()) && (s.GetSince() != nil || s.GetAnswered()) {
			counts[s.GetName()] = max(counts[s.GetName()], s.GetIndex()+1)
		}
	}
	for _, w := range h.waits {
		if isSignal(w.GetKind()) {
			counts[w.GetName()] = max(counts[w.GetName()], w.GetIndex())
		}
	}
	return counts
}

// askedSignals returns for each name how many signals this run has received, skipped or left to a later wait.
func (h *history) askedSignals() map[string]uint32 {
	counts := make(map[string]uint32)
	maps.Copy(counts, h.received)
	for s := range h.logged {
		counts[s.GetName()] = max(counts[s.GetName()], s.GetIndex()+1)
	}
	for name := range h.abandoned { // the wait that lost a race was for the next one
		counts[name]++
	}
	waitsAnew := false
	for id := range h.signals {
		counts[id.name] = max(counts[id.name], id.index)
		waitsAnew = waitsAnew || h.open[id] == nil
	}
	for _, s := range h.steps {
		if isSignal(s.GetKind()) && !waitsAnew && h.mayAwaitWithOthers(s) {
			counts[s.GetName()] = max(counts[s.GetName()], s.GetIndex()+1)
		}
	}
	return counts
}

// mayAwaitWithOthers reports whether a signal has arrived during a wait that is still open. If [All] has joined the two,
// the handler receives the signal only when that wait ends.
func (h *history) mayAwaitWithOthers(signal *taskraftv1.Step) bool {
	return h.dropped && slices.ContainsFunc(h.waits, func(w *taskraftv1.StepWait) bool {
		return !w.GetSince().AsTime().After(signal.GetTime().AsTime())
	})
}

func isSignal(kind taskraftv1.StepKind) bool {
	return kind == taskraftv1.StepKind_STEP_SIGNAL || kind == taskraftv1.StepKind_STEP_REPEATED_SIGNAL
}
