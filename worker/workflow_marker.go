package worker

import (
	"context"
	"fmt"
	"hash/crc32"
	"regexp"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// markerState is the part of a history that tracks markers, which are steps that the SDK adds by
// itself. All fields except markerMu are guarded by history.mu.
type markerState struct {
	markerMu sync.Mutex // held while a marker is being recorded

	positionAfterSuccess int // position after the last step that succeeded at its first try
	failuresSinceSuccess int // number of failures given to the handler whose positions are at or after positionAfterSuccess
	failuresBeforeMarker int // how many of those failures a marker of this attempt follows
}

// markerSuffix matches the names of the markers of all SDKs.
var markerSuffix = regexp.MustCompile(` \((started|compensating|after cancelling|checking waits|runs again)( \d+)?\)$`)

// markerName returns "NAME (NOTE)". If that is too long for a step name, it truncates NAME and
// appends a checksum of it.
func markerName(name, note string) string {
	suffix := " (" + note + ")"
	if len(name)+len(suffix) > maxStepNameBytes {
		suffix = fmt.Sprintf("~%08x%s", crc32.ChecksumIEEE([]byte(name)), suffix)
		name = strings.ToValidUTF8(name[:maxStepNameBytes-len(suffix)], "")
	}
	return name + suffix
}

// claimMarker claims a marker name that the task has not used yet. It numbers the note if
// necessary.
func (h *history) claimMarker(kind taskraftv1.StepKind, name, note string) stepID {
	h.mu.Lock()
	defer h.mu.Unlock()
	id := stepID{kind: kind, name: markerName(name, note)}
	for n := 2; ; n++ {
		if done, _ := h.find(id); done == nil && !h.claimed[id] {
			mapPut(&h.claimed, id, true)
			return id
		}
		id.name = markerName(name, fmt.Sprint(note, " ", n))
	}
}

// observeFailure records that the handler receives the failure at this position of the history. The
// caller must hold h.mu.
func (h *history) observeFailure(position int) {
	h.sawFailure = true
	h.receivedStepsEnd = max(h.receivedStepsEnd, position+1)
	if h.dropped && !h.allowAll && h.goroutineStates[currentGoroutine()] == goroutineUnknown { // an errgroup would discard this failure
		h.lateGoroutineSawFailure = true
		h.recordLateGoroutine()
	}
	if position >= h.positionAfterSuccess {
		h.failuresSinceSuccess++
	}
}

// hasPendingChildCancel reports whether the handler has cancelled a child task and the masters have
// not been told yet.
func (h *history) hasPendingChildCancel() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.ContainsFunc(h.pendingCancels, func(p *taskraftv1.Park) bool { return p.GetKind() == taskraftv1.StepKind_STEP_CALL })
}

// flushChildCancels suspends the task briefly if the handler has cancelled a child task, because only a
// suspension carries cancellations to the masters. It is called before a step, so that the child
// does not keep running while that step undoes its work.
func (h *history) flushChildCancels(ctx context.Context, name string) error {
	if !h.hasPendingChildCancel() || ctx.Value(stepNameKey{}) != nil {
		return nil
	}
	p := h.claimMarker(taskraftv1.StepKind_STEP_SLEEP, name, "after cancelling").toPark()
	p.Patience = durationpb.New(0)
	return h.suspendFor(ctx, p)
}

// markStepStart records a marker before a step that follows a failure. A manual retry removes
// failures that nothing follows in the history. Without the marker it could do so even though the
// step has had its effect, because a step can take effect without being recorded.
func (h *history) markStepStart(ctx context.Context, name string) error {
	h.markerMu.Lock()
	defer h.markerMu.Unlock()
	h.mu.Lock()
	needed := h.failuresSinceSuccess > h.failuresBeforeMarker
	h.mu.Unlock()
	if !needed {
		return nil
	}
	if ok, err := recorderFrom(ctx).hasWorkflows(ctx); !ok {
		return err
	}
	if err := h.reserveSteps(ctx, name, 1); err != nil {
		return err
	}
	return h.recordMarker(ctx, &taskraftv1.StepDone{Name: h.claimMarker(taskraftv1.StepKind_STEP_RUN, name, "started").name})
}

// recordMarker records a marker, and notes that it follows all failures that the handler has
// received so far.
func (h *history) recordMarker(ctx context.Context, marker *taskraftv1.StepDone) error {
	h.mu.Lock()
	failures := h.failuresSinceSuccess
	h.mu.Unlock()
	if _, err := h.recordStep(ctx, marker); err != nil {
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.failuresBeforeMarker = max(h.failuresBeforeMarker, failures)
	return nil
}
