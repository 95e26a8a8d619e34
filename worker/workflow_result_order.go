package worker

import (
	"runtime"
	"slices"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// The goroutines of a handler receive their results in the order of the history, both for new
// results and in a replay. There is no way to tell when a goroutine has processed its result, so
// the worker leaves a short gap before it delivers the next result.

const (
	maxDeliveryGap = time.Millisecond
	// deliveryGapBudget limits the sum of the gaps between results in one replay. In a long
	// history, each gap is therefore shorter than maxDeliveryGap.
	deliveryGapBudget = 50 * time.Millisecond
	// resultOrderTimeout is how long a result waits for the handler to request earlier results. It
	// is halved each time that it expires.
	resultOrderTimeout = 200 * time.Millisecond
)

// deliveryOrder is the part of a history that delivers results in order. It is guarded by
// history.mu.
type deliveryOrder struct {
	turns []*deliveryTurn // the waiting goroutines, sorted by position
	// delivered holds the positions in the history, from firstPendingPosition on, whose results the
	// handler has received.
	delivered map[int]bool
	// firstPendingPosition is the first position in the history whose result may still have to be
	// delivered before later ones.
	firstPendingPosition int
	skipCount            int
	lastRecipient        goroutineID
	deliveryGapStart     time.Time // when the current gap between two deliveries began
}

// deliveryTurn represents a goroutine that is waiting to receive the result at a position.
type deliveryTurn struct {
	position int
	wakeup   chan struct{} // signalled when this goroutine may have become the first in line
}

// awaitDeliveryTurn blocks until the calling goroutine may receive the result at a position. The root
// goroutine never waits, and a Workflow has its own order.
func (h *history) awaitDeliveryTurn(position int) {
	h.mu.Lock()
	scheduled := h.isScheduled()
	h.mu.Unlock()
	if scheduled {
		return
	}
	caller := currentGoroutine()
	h.mu.Lock()
	defer h.mu.Unlock()
	if caller == rootGoroutine {
		h.markDelivered(position)
		return
	}
	h.concurrent = true
	if caller != h.lastRecipient {
		h.deliveryGapStart = time.Now()
	}
	turn := &deliveryTurn{position: position, wakeup: make(chan struct{}, 1)}
	i, _ := slices.BinarySearchFunc(h.turns, position, func(t *deliveryTurn, position int) int { return t.position - position })
	h.turns = slices.Insert(h.turns, i, turn)
	h.awaitEarlierResults(turn)
	h.turns = h.turns[1:]
	h.lastRecipient = caller
	h.markDelivered(position)
	if len(h.turns) > 0 {
		h.deliveryGapStart = time.Now()
		select {
		case h.turns[0].wakeup <- struct{}{}:
		default:
		}
	}
}

// awaitEarlierResults blocks the goroutine that turn represents until no earlier result in the
// history has to be delivered first. The caller must hold h.mu, which awaitEarlierResults releases
// while it waits.
func (h *history) awaitEarlierResults(turn *deliveryTurn) {
	for since := time.Now(); ; {
		gap := min(maxDeliveryGap, deliveryGapBudget/time.Duration(max(h.stepCount, 1)))
		switch {
		case h.turns[0] != turn:
			h.mu.Unlock()
			<-turn.wakeup
			h.mu.Lock()
			since = time.Now()
		case h.dropped:
			return
		case time.Since(h.deliveryGapStart) < gap:
			h.sleepUnlocked(gap)
		case !h.expectsResultBefore(turn.position):
			return
		case time.Since(since) < resultOrderTimeout>>h.skipCount:
			h.sleepUnlocked(gap)
		default:
			h.skipCount++
			h.firstPendingPosition = turn.position
		}
	}
}

// sleepUnlocked releases h.mu for about d. If d is under a millisecond, it only yields, because a
// timer would take at least that long.
func (h *history) sleepUnlocked(d time.Duration) {
	h.mu.Unlock()
	defer h.mu.Lock()
	if d < time.Millisecond {
		runtime.Gosched()
	} else {
		<-time.After(d)
	}
}

// markDelivered records that the handler has received the result at a position. The caller must
// hold h.mu.
func (h *history) markDelivered(position int) {
	h.receivedStepsEnd = max(h.receivedStepsEnd, position+1)
	if position == h.firstPendingPosition {
		h.firstPendingPosition++
	} else if position > h.firstPendingPosition {
		mapPut(&h.delivered, position, true)
	}
}

// expectsResultBefore reports whether the handler is still expected to request a result that
// precedes the given position in the history. It advances firstPendingPosition to the first such
// result. The caller must hold h.mu.
func (h *history) expectsResultBefore(position int) bool {
	for ; h.firstPendingPosition < position; h.firstPendingPosition++ {
		if !h.delivered[h.firstPendingPosition] && h.expectsStep(h.stepAt(h.firstPendingPosition)) {
			return true
		}
		delete(h.delivered, h.firstPendingPosition)
	}
	return false
}

// expectsStep reports whether the handler is likely to request the result of the recorded step s.
// It returns false for a child task or a sleep whose Future the handler has already created,
// because a handler may never read a Future.
func (h *history) expectsStep(s *taskraftv1.Step) bool {
	claimed := h.claimed[stepID{kind: s.GetKind(), name: s.GetName()}]
	switch s.GetKind() {
	case taskraftv1.StepKind_STEP_RUN:
		// Steps without a content type were added by the SDK itself, so the handler never requests
		// them.
		return s.GetContentType() != ""
	case taskraftv1.StepKind_STEP_CALL, taskraftv1.StepKind_STEP_SLEEP:
		return !claimed
	case taskraftv1.StepKind_STEP_SIGNAL, taskraftv1.StepKind_STEP_REPEATED_SIGNAL:
		return true
	}
	return false
}

// stepAt returns the step at a position, counting the steps of this attempt after those of earlier
// attempts. The caller must hold h.mu.
func (h *history) stepAt(position int) *taskraftv1.Step {
	if position < len(h.steps) {
		return h.steps[position]
	}
	return h.recorded[position-len(h.steps)]
}
