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

// markerState is the part of a history that concerns the steps which the SDK adds by itself. All but
// marking is guarded by history.mu.
type markerState struct {
	markerMu sync.Mutex // held while a marker is recorded

	lastEffectEnd    int // the number of steps up to the last one that succeeded at its first try
	trailingFailures int // given to the handler, with no step after them in the history
	markedFailures   int // how many of those a marker of this attempt has followed
}

// markerSuffix matches the names of the markers of all SDKs.
var markerSuffix = regexp.MustCompile(` \((started|compensating|after cancelling|checking waits|runs again)( \d+)?\)$`)

// markerName returns "NAME (NOTE)", shortened to fit.
func markerName(name, note string) string {
	suffix := " (" + note + ")"
	if len(name)+len(suffix) > maxStepNameBytes {
		suffix = fmt.Sprintf("~%08x%s", crc32.ChecksumIEEE([]byte(name)), suffix)
		name = strings.ToValidUTF8(name[:maxStepNameBytes-len(suffix)], "")
	}
	return name + suffix
}

// claimMarker claims a marker's name that the task has not used.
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

// observeFailure notes that the handler gets the recorded failure at a position. Called with mu held.
func (h *history) observeFailure(position int) {
	h.sawFailure = true
	h.reachedPosition = max(h.reachedPosition, position+1)
	if h.dropped && !h.allowAll && h.branches[currentGoroutine()] == branchUnknown { // an errgroup would lose it
		h.hasLateFailure = true
		h.recordLateBranch()
	}
	if position >= h.lastEffectEnd {
		h.trailingFailures++
	}
}

// hasPendingChildCancel reports whether the masters have yet to learn that a child task is cancelled.
func (h *history) hasPendingChildCancel() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.ContainsFunc(h.pendingCancels, func(p *taskraftv1.Park) bool { return p.GetKind() == taskraftv1.StepKind_STEP_CALL })
}

// applyCancels suspends the task for a moment if it has cancelled a child task, because only a
// suspension tells the masters. The child must not run on beside a step that undoes its work.
func (h *history) applyCancels(ctx context.Context, name string) error {
	if !h.hasPendingChildCancel() || ctx.Value(stepNameKey{}) != nil {
		return nil
	}
	p := h.claimMarker(taskraftv1.StepKind_STEP_SLEEP, name, "after cancelling").toPark()
	p.Patience = durationpb.New(0)
	return h.suspendFor(ctx, p)
}

// markStepStart records that a step begins after a failure. A manual retry forgets a failure that
// nothing has followed, and the step may have its effect without ever being recorded.
func (h *history) markStepStart(ctx context.Context, name string) error {
	h.markerMu.Lock()
	defer h.markerMu.Unlock()
	h.mu.Lock()
	needed := h.trailingFailures > h.markedFailures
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

// recordMarker records a marker, which follows all failures that the handler has got.
func (h *history) recordMarker(ctx context.Context, marker *taskraftv1.StepDone) error {
	h.mu.Lock()
	failures := h.trailingFailures
	h.mu.Unlock()
	if _, err := h.recordStep(ctx, marker); err != nil {
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.markedFailures = max(h.markedFailures, failures)
	return nil
}
