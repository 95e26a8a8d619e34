package worker

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// MayFinish reports whether the handler has received all signals called name. Call it just before
// returning, and wait for the signal if it returns false.
//
// After MayFinish has returned true, the task succeeds only if no further signal of that name
// arrives first. If one does, the handler runs again, and MayFinish returns false.
func MayFinish(ctx context.Context, name string) (bool, error) {
	h, err := ensureHistory(ctx)
	if err == nil {
		err = checkStepName(name)
	}
	if err != nil {
		return false, filterError(ctx, err)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	none := h.nextSignalIndex[name] <= h.received[name]
	mapPut(&h.noPendingSignal, name, none)
	return none, nil
}

// addReceivedSignalCounts adds to a completion how many signals of each name the handler has received, and
// warns about any that it has not, unless they pass to a successor.
func (h *history) addReceivedSignalCounts(ctx context.Context, c *taskraftv1.Completion) {
	h.mu.Lock()
	names := slices.AppendSeq(slices.Collect(maps.Keys(h.nextSignalIndex)), maps.Keys(h.noPendingSignal))
	slices.Sort(names)
	var unreceived []string
	for _, name := range slices.Compact(names) {
		c.Signals = append(c.Signals, &taskraftv1.ReceivedSignals{Name: name, Count: h.received[name], NonePending: h.noPendingSignal[name]})
		if h.hasLostSignal(name) && !h.noPendingSignal[name] {
			unreceived = append(unreceived, name)
		}
	}
	h.mu.Unlock()
	if len(unreceived) > 0 {
		t := TaskOf(ctx)
		fmt.Fprintf(Output(ctx, Stderr), "the handler has returned without receiving the signals %q\n", unreceived)
		recorderFrom(ctx).w.log.WarnContext(ctx, "handler returned without receiving all signals", "worker", t.Worker, "task", t.ID, "signals", unreceived)
	}
}

// hasLostSignal reports whether the handler has left a signal with this name that no successor gets. The
// caller must hold h.mu.
func (h *history) hasLostSignal(name string) bool {
	for index := h.received[name]; index < h.nextSignalIndex[name]; index++ {
		s, _ := h.find(stepID{taskraftv1.StepKind_STEP_SIGNAL, name, index})
		if s != nil && s.GetError() == "" && !s.GetPassesOn() {
			return true
		}
	}
	return false
}
