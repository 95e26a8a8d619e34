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
	choices := make([]choice, len(futures))
	for i, f := range futures {
		var err error
		if choices[i].parts, err = f.waitsFor(); err != nil {
			return -1, err
		}
	}
	h, err := historyOf(ctx)
	if err == nil && len(futures) > 1 {
		err = needWorkflows(ctx, "selecting among several waits")
	}
	if err != nil {
		return -1, err
	}
	op := h.beginOperation(ctx)
	defer op.end()
	winner, err := h.awaitChoice(ctx, op, choices)
	if err != nil {
		return -1, err
	}
	read(op.enter(ctx))
	h.awaitTurn(choices[winner].position)
	return winner, nil
}

// awaitChoice blocks until choose has a winner, the handler is dropped, or the wait's branch has to end.
func (h *history) awaitChoice(ctx context.Context, op *operation, choices []choice) (int, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	winner, err := h.chooseAndReport(op.enter(ctx), choices)
	if winner >= 0 || err != nil {
		return winner, err
	}
	caller, name, saga := currentGoroutine(), choices[0].parts[0].park.GetName(), sagaOf(ctx)
	if h.hasNewSignalWait(choices) && !saga.closed() {
		if err := h.admit(ctx, name); err != nil {
			return -1, err
		}
	}
	markAwaited(choices, true)
	defer markAwaited(choices, false)
	for ; winner < 0 && err == nil; winner, err = h.chooseAndReport(op.enter(ctx), choices) {
		h.awaitSignals(choices, saga)
		if lifeOf(ctx).Err() != nil {
			h.drop()
		}
		switch {
		case saga.closed():
			return -1, &parkError{name: name}
		case h.dropped:
			return -1, h.park(ctx, caller, name)
		case ctx.Err() == context.Canceled:
			return -1, &parkError{name: name}
		case !h.noteDeadline(ctx, name):
			op.block(ctx, caller)
			h.kept.awaitAttempt()
		}
	}
	return winner, err
}

// chooseAndReport is choose, and deals with the signals that it skips before the task is suspended. Called with mu held,
// which it may release meanwhile.
func (h *history) chooseAndReport(ctx context.Context, choices []choice) (int, error) {
	for {
		winner := h.choose(choices)
		skipped := h.takeSkipped(choices)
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

func markAwaited(choices []choice, awaited bool) {
	for _, c := range choices {
		for _, p := range c.parts {
			p.awaited = awaited
		}
	}
}

// noteDeadline deals with a wait whose context has a deadline of its own. That cannot end the wait: it begins again in
// every replay, and usually is a timeout for one run of the handler. Called with mu held. It reports whether it has
// released mu meanwhile.
func (h *history) noteDeadline(ctx context.Context, name string) (released bool) {
	deadline, ok := ctx.Deadline()
	if !ok || isAttemptDeadline(ctx, deadline) {
		return false
	}
	if k := h.kept; k != nil {
		k.until = k.began.Add(deadline.Sub(k.began) / timeoutFraction)
	}
	if ofMiddleware, _ := ctx.Value(timeoutKey{}).(time.Time); h.deadlineNoted || deadline.Equal(ofMiddleware) {
		return false
	}
	h.deadlineNoted = true
	h.mu.Unlock()
	defer h.mu.Lock()
	fmt.Fprintf(Output(ctx, Stderr), "the deadline of a context does not end the wait %q: for a durable timeout, use Select with StartSleep\n", name)
	return true
}

// hasNewSignalWait is called with mu held.
func (h *history) hasNewSignalWait(choices []choice) bool {
	for _, c := range choices {
		for _, s := range c.signals {
			if _, open := h.open[idOf(s.park)]; !open {
				return true
			}
		}
	}
	return false
}

// awaitSignals notes the signals that the choices lack, for the next suspension. Called with mu held.
func (h *history) awaitSignals(choices []choice, saga *Saga) {
	for _, c := range choices {
		for _, s := range c.signals {
			if saga.closed() {
				put(&h.abandoned, s.park.GetName(), true)
				continue
			}
			put(&h.signals, idOf(s.park), s)
			for saga := range saga.outwards {
				saga.waits = append(saga.waits, idOf(s.park))
			}
		}
	}
}

// choice is what the history has for one future of a Select.
type choice struct {
	parts    []*part
	found    []*taskraftv1.Step // for each part; nil if it has not ended
	at       []int              // their positions
	missing  bool
	position int // of the last part to end

	next    map[string]uint32 // by signal name: the index after those in found
	signals []awaitedSignal   // that have not come
	skipped []skippedSignal
}

// choose hands the earliest complete choice to the handler, or returns -1. Called with mu held.
func (h *history) choose(choices []choice) int {
	winner := -1
	for i := range choices {
		c := &choices[i]
		if h.look(c); !c.missing && (winner < 0 || c.position < choices[winner].position) {
			winner = i
		}
	}
	if winner < 0 {
		return -1
	}
	for i, c := range choices {
		for j, p := range c.parts {
			h.noteAwaited(idOf(p.park))
			switch {
			case p.done != nil || p.cancelled:
			case i == winner:
				p.done, p.position = c.found[j], c.at[j]
				if h.see(p.done); p.done.GetError() != "" {
					h.seeFailure(p.position)
				}
			case p.signal != nil:
				put(&h.abandoned, p.park.GetName(), true)
			}
		}
	}
	for name, next := range choices[winner].next {
		put(&h.received, name, next)
	}
	return winner
}

// look fills in a choice without receiving anything. Called with mu held.
func (h *history) look(c *choice) {
	*c = choice{parts: c.parts, found: make([]*taskraftv1.Step, len(c.parts)), at: make([]int, len(c.parts)), position: -1}
	for i, p := range c.parts {
		switch {
		case p.done != nil:
			c.found[i], c.at[i] = p.done, p.position
		case p.cancelled:
			continue
		case p.signal != nil:
			c.found[i], c.at[i] = h.nextSignal(c, p)
		default:
			c.found[i], c.at[i] = h.find(idOf(p.park))
		}
		c.missing = c.missing || c.found[i] == nil
		c.position = max(c.position, c.at[i])
	}
}
