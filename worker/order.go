package worker

import (
	"runtime"
	"slices"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// The goroutines of a handler get their results in the order of the history, both when these are new and in a replay.
// Nothing shows when a goroutine has dealt with its result, so it gets a head start on the next one.

const (
	maxHeadStart    = time.Millisecond
	headStartBudget = 50 * time.Millisecond // of a replay, so they are shorter in a long history
	// A result waits this long for earlier ones, and half as long after each that the handler has not asked for.
	resultOrderTimeout = 200 * time.Millisecond
)

// deliveryOrder is the part of a history that orders results. It is guarded by history.mu.
type deliveryOrder struct {
	turns         []*deliveryTurn // by position
	delivered     map[int]bool    // positions from cursor on
	cursor        int             // no result waits for the positions before it
	skipCount     int
	lastRecipient goroutineID
	headStartTime time.Time // when the present head start began
}

// deliveryTurn is a goroutine that waits for its result.
type deliveryTurn struct {
	position int
	wakeup   chan struct{} // holds a token when it may be the first of the turns
}

// awaitTurn returns when the handler may get the result at a position.
func (h *history) awaitTurn(position int) {
	caller := currentGoroutine()
	h.mu.Lock()
	defer h.mu.Unlock()
	if caller == rootGoroutine {
		h.markDelivered(position)
		return
	}
	h.concurrent = true
	if caller != h.lastRecipient {
		h.headStartTime = time.Now()
	}
	turn := &deliveryTurn{position: position, wakeup: make(chan struct{}, 1)}
	i, _ := slices.BinarySearchFunc(h.turns, position, func(t *deliveryTurn, position int) int { return t.position - position })
	h.turns = slices.Insert(h.turns, i, turn)
	h.awaitFirst(turn)
	h.turns = h.turns[1:]
	h.lastRecipient = caller
	h.markDelivered(position)
	if len(h.turns) > 0 {
		h.headStartTime = time.Now()
		select {
		case h.turns[0].wakeup <- struct{}{}:
		default:
		}
	}
}

// awaitFirst returns when no other result comes before a turn. Called with mu held.
func (h *history) awaitFirst(turn *deliveryTurn) {
	for since := time.Now(); ; {
		headStart := min(maxHeadStart, headStartBudget/time.Duration(max(h.stepCount, 1)))
		switch {
		case h.turns[0] != turn:
			h.mu.Unlock()
			<-turn.wakeup
			h.mu.Lock()
			since = time.Now()
		case h.dropped:
			return
		case time.Since(h.headStartTime) < headStart:
			h.sleepUnlocked(headStart)
		case !h.expectsBefore(turn.position):
			return
		case time.Since(since) < resultOrderTimeout>>h.skipCount:
			h.sleepUnlocked(headStart)
		default:
			h.skipCount++
			h.cursor = turn.position
		}
	}
}

// sleepUnlocked releases mu for up to d. A timer would take a millisecond at least.
func (h *history) sleepUnlocked(d time.Duration) {
	h.mu.Unlock()
	defer h.mu.Lock()
	if d < time.Millisecond {
		runtime.Gosched()
	} else {
		<-time.After(d)
	}
}

// markDelivered is called with mu held.
func (h *history) markDelivered(position int) {
	h.reachedPosition = max(h.reachedPosition, position+1)
	if position == h.cursor {
		h.cursor++
	} else if position > h.cursor {
		mapPut(&h.delivered, position, true)
	}
}

// expectsBefore reports whether the handler has yet to ask for a result before a position. Called with mu held.
func (h *history) expectsBefore(position int) bool {
	for ; h.cursor < position; h.cursor++ {
		if !h.delivered[h.cursor] && h.expectsStep(h.stepAt(h.cursor)) {
			return true
		}
		delete(h.delivered, h.cursor)
	}
	return false
}

// expectsStep reports whether the handler is likely to ask for a step. It may never read a future that it has made.
func (h *history) expectsStep(s *taskraftv1.Step) bool {
	claimed := h.claimed[stepID{kind: s.GetKind(), name: s.GetName()}]
	switch s.GetKind() {
	case taskraftv1.StepKind_STEP_RUN:
		return s.GetContentType() != "" // else it is a marker
	case taskraftv1.StepKind_STEP_CALL, taskraftv1.StepKind_STEP_SLEEP:
		return !claimed
	}
	return false
}

// stepAt is called with mu held.
func (h *history) stepAt(position int) *taskraftv1.Step {
	if position < len(h.steps) {
		return h.steps[position]
	}
	return h.recorded[position-len(h.steps)]
}
