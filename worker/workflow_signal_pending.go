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
	wf, err := ensureRun(ctx)
	if err == nil {
		err = checkStepName(name)
	}
	if err != nil {
		return false, filterError(ctx, err)
	}
	wf.mu.Lock()
	defer wf.mu.Unlock()
	none := wf.history.nextSignalIndex[name] <= wf.received[name]
	mapPut(&wf.noPendingSignal, name, none)
	return none, nil
}

// addReceivedSignalCounts adds to a completion how many signals of each name the handler has received, and
// warns about any that it has not, unless they pass to a successor.
func (wf *workflowRun) addReceivedSignalCounts(ctx context.Context, c *taskraftv1.Completion) {
	wf.mu.Lock()
	names := slices.AppendSeq(slices.Collect(maps.Keys(wf.history.nextSignalIndex)), maps.Keys(wf.noPendingSignal))
	slices.Sort(names)
	var unreceived []string
	for _, name := range slices.Compact(names) {
		c.Signals = append(c.Signals, &taskraftv1.ReceivedSignals{Name: name, Count: wf.received[name], NonePending: wf.noPendingSignal[name]})
		if wf.hasLostSignal(name) && !wf.noPendingSignal[name] {
			unreceived = append(unreceived, name)
		}
	}
	wf.mu.Unlock()
	if len(unreceived) > 0 {
		t := TaskOf(ctx)
		fmt.Fprintf(Output(ctx, Stderr), "the handler has returned without receiving the signals %q\n", unreceived)
		recorderFrom(ctx).w.log.WarnContext(ctx, "handler returned without receiving all signals", "worker", t.Worker, "task", t.ID, "signals", unreceived)
	}
}

// hasLostSignal reports whether the handler has left a signal with this name that no successor gets. The
// caller must hold wf.mu.
func (wf *workflowRun) hasLostSignal(name string) bool {
	for index := wf.received[name]; index < wf.history.nextSignalIndex[name]; index++ {
		s, _ := wf.history.find(stepID{taskraftv1.StepKind_STEP_SIGNAL, name, index})
		if s != nil && s.GetError() == "" && !s.GetPassesOn() {
			return true
		}
	}
	return false
}
