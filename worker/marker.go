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

// markers is the part of a history that concerns the steps which the SDK adds by itself. All but
// marking is guarded by history.mu.
type markers struct {
	marking sync.Mutex // held while a marker is recorded

	acted    int // the number of steps up to the last one that succeeded at its first try
	failures int // given to the handler, with no step after them in the history
	followed int // how many of those a marker of this attempt has followed
}

// markerSuffix matches the names of the markers of all SDKs.
var markerSuffix = regexp.MustCompile(` \((started|compensating|after cancelling|checking waits|runs again)( \d+)?\)$`)

// markerName returns "NAME (NOTE)", shortened to fit.
func markerName(name, note string) string {
	suffix := " (" + note + ")"
	if len(name)+len(suffix) > maxStepName {
		suffix = fmt.Sprintf("~%08x%s", crc32.ChecksumIEEE([]byte(name)), suffix)
		name = strings.ToValidUTF8(name[:maxStepName-len(suffix)], "")
	}
	return name + suffix
}

// freshMarker claims a marker's name that the task has not used.
func (h *history) freshMarker(kind taskraftv1.StepKind, name, note string) stepID {
	h.mu.Lock()
	defer h.mu.Unlock()
	id := stepID{kind: kind, name: markerName(name, note)}
	for n := 2; ; n++ {
		if done, _ := h.find(id); done == nil && !h.used[id] {
			put(&h.used, id, true)
			return id
		}
		id.name = markerName(name, fmt.Sprint(note, " ", n))
	}
}

// seeFailure notes that the handler gets the recorded failure at a position. Called with mu held.
func (h *history) seeFailure(position int) {
	h.sawFailure = true
	h.reached = max(h.reached, position+1)
	if h.dropped && !h.allowAll && h.branches[currentGoroutine()] == branchUnknown { // an errgroup would lose it
		h.lateFailure = true
		h.noteLate()
	}
	if position >= h.acted {
		h.failures++
	}
}

// cancelling reports whether the masters have yet to learn that a child task is cancelled.
func (h *history) cancelling() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.ContainsFunc(h.cancels, func(p *taskraftv1.Park) bool { return p.GetKind() == taskraftv1.StepKind_STEP_CALL })
}

// applyCancels suspends the task for a moment if it has cancelled a child task, because only a
// suspension tells the masters. The child must not run on beside a step that undoes its work.
func (h *history) applyCancels(ctx context.Context, name string) error {
	if !h.cancelling() || ctx.Value(stepKey{}) != nil {
		return nil
	}
	p := h.freshMarker(taskraftv1.StepKind_STEP_SLEEP, name, "after cancelling").park()
	p.Patience = durationpb.New(0)
	return h.suspendFor(ctx, p)
}

// markStart records that a step begins after a failure. A manual retry forgets a failure that
// nothing has followed, and the step may have its effect without ever being recorded.
func (h *history) markStart(ctx context.Context, name string) error {
	h.marking.Lock()
	defer h.marking.Unlock()
	h.mu.Lock()
	needed := h.failures > h.followed
	h.mu.Unlock()
	if !needed {
		return nil
	}
	if ok, err := recorderOf(ctx).hasWorkflows(ctx); !ok {
		return err
	}
	if err := h.reserve(ctx, name, 1); err != nil {
		return err
	}
	return h.mark(ctx, &taskraftv1.StepDone{Name: h.freshMarker(taskraftv1.StepKind_STEP_RUN, name, "started").name})
}

// mark records a marker, which follows all failures that the handler has got.
func (h *history) mark(ctx context.Context, marker *taskraftv1.StepDone) error {
	h.mu.Lock()
	failures := h.failures
	h.mu.Unlock()
	if _, err := h.record(ctx, marker); err != nil {
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.followed = max(h.followed, failures)
	return nil
}
