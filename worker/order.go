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
	totalHeadStarts = 50 * time.Millisecond // of a replay, so they are shorter in a long history
	// A result waits this long for earlier ones, and half as long after each that the handler has not asked for.
	orderPatience = 200 * time.Millisecond
)

// deliveries is the part of a history that orders results. It is guarded by history.mu.
type deliveries struct {
	turns     []*deliveryTurn // by position
	delivered map[int]bool    // positions from cursor on
	cursor    int             // no result waits for the positions before it
	skips     int
	lastTurn  goroutineID
	switched  time.Time // when the present head start began
}

// deliveryTurn is a goroutine that waits for its result.
type deliveryTurn struct {
	position int
	first    chan struct{} // holds a token when it may be the first of the turns
}

// awaitTurn returns when the handler may get the result at a position.
func (h *history) awaitTurn(position int) {
	caller := currentGoroutine()
	h.mu.Lock()
	defer h.mu.Unlock()
	if caller == rootGoroutine {
		h.noteDelivered(position)
		return
	}
	h.concurrent = true
	if caller != h.lastTurn {
		h.switched = time.Now()
	}
	turn := &deliveryTurn{position: position, first: make(chan struct{}, 1)}
	at, _ := slices.BinarySearchFunc(h.turns, position, func(t *deliveryTurn, position int) int { return t.position - position })
	h.turns = slices.Insert(h.turns, at, turn)
	h.awaitFirst(turn)
	h.turns = h.turns[1:]
	h.lastTurn = caller
	h.noteDelivered(position)
	if len(h.turns) > 0 {
		h.switched = time.Now()
		select {
		case h.turns[0].first <- struct{}{}:
		default:
		}
	}
}

// awaitFirst returns when no other result comes before a turn. Called with mu held.
func (h *history) awaitFirst(turn *deliveryTurn) {
	for since := time.Now(); ; {
		headStart := min(maxHeadStart, totalHeadStarts/time.Duration(max(h.count, 1)))
		switch {
		case h.turns[0] != turn:
			h.mu.Unlock()
			<-turn.first
			h.mu.Lock()
			since = time.Now()
		case h.dropped:
			return
		case time.Since(h.switched) < headStart:
			h.pause(headStart)
		case !h.expectsBefore(turn.position):
			return
		case time.Since(since) < orderPatience>>h.skips:
			h.pause(headStart)
		default:
			h.skips++
			h.cursor = turn.position
		}
	}
}

// pause releases mu for up to d. A timer would take a millisecond at least.
func (h *history) pause(d time.Duration) {
	h.mu.Unlock()
	defer h.mu.Lock()
	if d < time.Millisecond {
		runtime.Gosched()
	} else {
		<-time.After(d)
	}
}

// noteDelivered is called with mu held.
func (h *history) noteDelivered(position int) {
	h.reached = max(h.reached, position+1)
	if position == h.cursor {
		h.cursor++
	} else if position > h.cursor {
		put(&h.delivered, position, true)
	}
}

// expectsBefore reports whether the handler has yet to ask for a result before a position. Called with mu held.
func (h *history) expectsBefore(position int) bool {
	for ; h.cursor < position; h.cursor++ {
		if !h.delivered[h.cursor] && h.expects(h.stepAt(h.cursor)) {
			return true
		}
		delete(h.delivered, h.cursor)
	}
	return false
}

// expects reports whether the handler is likely to ask for a step. It may never read a future that it has made.
func (h *history) expects(s *taskraftv1.Step) bool {
	claimed := h.used[stepID{kind: s.GetKind(), name: s.GetName()}]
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
