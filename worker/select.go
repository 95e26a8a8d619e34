package worker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Select waits until one of the futures has ended, and returns its index. If several have ended, it
// is the one that ended first, so a replay selects the same. Read the result with [Future.Get].
//
// The other futures continue, and can be selected or cancelled later. A signal is received only by
// the future that is selected. The handler must return any error, including [ErrParked].
func Select(ctx context.Context, futures ...Waitable) (int, error) {
	return selectAndRead(ctx, futures, func(context.Context) {})
}

// selectAndRead is Select. It calls read before the result's turn, so that a download does not change the order.
func selectAndRead(ctx context.Context, futures []Waitable, read func(context.Context)) (int, error) {
	if len(futures) == 0 {
		return -1, Permanent(errors.New("select needs at least one future"))
	}
	cases := make([]selectCase, len(futures))
	for i, f := range futures {
		var err error
		if cases[i].parts, err = f.waitParts(); err != nil {
			return -1, err
		}
	}
	h, err := ensureHistory(ctx)
	if err == nil && len(futures) > 1 {
		err = requireWorkflows(ctx, "selecting among several waits")
	}
	if err != nil {
		return -1, err
	}
	op := h.beginOperation(ctx)
	defer op.end()
	winner, err := h.awaitWinner(ctx, op, cases)
	if err != nil {
		return -1, err
	}
	read(op.innerContext(ctx))
	h.awaitTurn(cases[winner].position)
	return winner, nil
}

// awaitWinner blocks until choose has a winner, the handler is dropped, or the wait's branch has to end.
func (h *history) awaitWinner(ctx context.Context, op *operation, cases []selectCase) (int, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	winner, err := h.chooseAndReport(op.innerContext(ctx), cases)
	if winner >= 0 || err != nil {
		return winner, err
	}
	caller, name, saga := currentGoroutine(), cases[0].parts[0].park.GetName(), sagaFrom(ctx)
	if h.hasNewSignalWait(cases) && !saga.isStopped() {
		if err := h.admit(ctx, name); err != nil {
			return -1, err
		}
	}
	markAwaited(cases, true)
	defer markAwaited(cases, false)
	for ; winner < 0 && err == nil; winner, err = h.chooseAndReport(op.innerContext(ctx), cases) {
		h.registerSignalWaits(cases, saga)
		if handlerContext(ctx).Err() != nil {
			h.drop()
		}
		switch {
		case saga.isStopped():
			return -1, &parkError{name: name}
		case h.dropped:
			return -1, h.parkBranch(ctx, caller, name)
		case ctx.Err() == context.Canceled:
			return -1, &parkError{name: name}
		case !h.observeDeadline(ctx, name):
			op.block(ctx, caller)
			h.kept.awaitAttempt()
		}
	}
	return winner, err
}

// chooseAndReport is choose, and deals with the signals that it skips before the task is suspended. Called with mu held,
// which it may release meanwhile.
func (h *history) chooseAndReport(ctx context.Context, cases []selectCase) (int, error) {
	for {
		winner := h.choose(cases)
		skipped := h.takeSkipped(cases)
		if len(skipped) == 0 {
			return winner, nil
		}
		h.mu.Unlock()
		err := reportSkipped(ctx, skipped)
		h.mu.Lock()
		if winner >= 0 || err != nil {
			return winner, err
		}
	}
}

func markAwaited(cases []selectCase, awaited bool) {
	for _, c := range cases {
		for _, p := range c.parts {
			p.awaited = awaited
		}
	}
}

// observeDeadline deals with a wait whose context has a deadline of its own. That cannot end the wait: it begins again in
// every replay, and usually is a timeout for one run of the handler. Called with mu held. It reports whether it has
// released mu meanwhile.
func (h *history) observeDeadline(ctx context.Context, name string) (released bool) {
	deadline, ok := ctx.Deadline()
	if !ok || isAttemptDeadline(ctx, deadline) {
		return false
	}
	if k := h.kept; k != nil {
		k.keepDeadline = k.startTime.Add(deadline.Sub(k.startTime) / keepTimeoutDivisor)
	}
	if middlewareDeadline, _ := ctx.Value(timeoutKey{}).(time.Time); h.deadlineWarned || deadline.Equal(middlewareDeadline) {
		return false
	}
	h.deadlineWarned = true
	h.mu.Unlock()
	defer h.mu.Lock()
	fmt.Fprintf(Output(ctx, Stderr), "the deadline of a context does not end the wait %q: for a durable timeout, use Select with StartSleep\n", name)
	return true
}

// hasNewSignalWait is called with mu held.
func (h *history) hasNewSignalWait(cases []selectCase) bool {
	for _, c := range cases {
		for _, s := range c.signals {
			if _, open := h.openWaits[parkID(s.park)]; !open {
				return true
			}
		}
	}
	return false
}

// registerSignalWaits notes the signals that the choices lack, for the next suspension. Called with mu held.
func (h *history) registerSignalWaits(cases []selectCase, saga *Saga) {
	for _, c := range cases {
		for _, s := range c.signals {
			if saga.isStopped() {
				mapPut(&h.abandoned, s.park.GetName(), true)
				continue
			}
			mapPut(&h.awaitedSignals, parkID(s.park), s)
			for saga := range saga.selfAndOuter {
				saga.waits = append(saga.waits, parkID(s.park))
			}
		}
	}
}

// selectCase is what the history has for one future of a Select.
type selectCase struct {
	parts      []*futurePart
	found      []*taskraftv1.Step // for each part; nil if it has not ended
	positions  []int              // their positions
	incomplete bool
	position   int // of the last part to end

	nextIndex map[string]uint32 // by signal name: the index after those in found
	signals   []awaitedSignal   // that have not come
	skipped   []skippedSignal
}

// choose hands the earliest complete choice to the handler, or returns -1. Called with mu held.
func (h *history) choose(cases []selectCase) int {
	winner := -1
	for i := range cases {
		c := &cases[i]
		if h.evaluateCase(c); !c.incomplete && (winner < 0 || c.position < cases[winner].position) {
			winner = i
		}
	}
	if winner < 0 {
		return -1
	}
	for i, c := range cases {
		for j, p := range c.parts {
			h.markCallAwaited(parkID(p.park))
			switch {
			case p.done != nil || p.cancelled:
			case i == winner:
				p.done, p.position = c.found[j], c.positions[j]
				if h.observeStep(p.done); p.done.GetError() != "" {
					h.observeFailure(p.position)
				}
			case p.signal != nil:
				mapPut(&h.abandoned, p.park.GetName(), true)
			}
		}
	}
	for name, next := range cases[winner].nextIndex {
		mapPut(&h.received, name, next)
	}
	return winner
}

// evaluateCase fills in a choice without receiving anything. Called with mu held.
func (h *history) evaluateCase(c *selectCase) {
	*c = selectCase{parts: c.parts, found: make([]*taskraftv1.Step, len(c.parts)), positions: make([]int, len(c.parts)), position: -1}
	for i, p := range c.parts {
		switch {
		case p.done != nil:
			c.found[i], c.positions[i] = p.done, p.position
		case p.cancelled:
			continue
		case p.signal != nil:
			c.found[i], c.positions[i] = h.findNextSignal(c, p)
		default:
			c.found[i], c.positions[i] = h.find(parkID(p.park))
		}
		c.incomplete = c.incomplete || c.found[i] == nil
		c.position = max(c.position, c.positions[i])
	}
}
