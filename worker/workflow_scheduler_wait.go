package worker

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

var errWaitDeadline = Permanent(errors.New("the deadline of a context cannot end a wait of a Workflow: " +
	"use the wait's timeout, or Select with StartSleep"))

// branchWait is the Select or Get in which a branch is waiting.
type branchWait struct {
	cases []selectCase
	saga  *Saga // may be nil
}

// positionOf evaluates the cases of a wait, and returns the position that ends the wait. It marks
// nothing as received. The caller must hold wf.mu.
func (wf *workflowRun) positionOf(w *branchWait) int {
	return min(wf.winningPosition(w), w.saga.closingPosition())
}

// winningPosition is like positionOf, but ignores the failure of the wait's saga.
func (wf *workflowRun) winningPosition(w *branchWait) int {
	position := noPosition
	for i := range w.cases {
		c := &w.cases[i]
		wf.evaluateCase(c)
		if !c.incomplete {
			position = min(position, c.position)
		}
	}
	return position
}

// awaitWinner is workflowRun.awaitWinner for a branch. It returns context.Canceled if the handler
// cancels ctx or the saga fails before one of the futures has finished, except as
// stopChildrenOfEndingSaga describes.
func (b *branch) awaitWinner(ctx context.Context, cases []selectCase) (int, error) {
	s, wf := b.scheduler, b.scheduler.workflow
	w := &branchWait{cases: cases, saga: sagaFrom(ctx)}
	// A result that the handler has already received stays available after a cancellation.
	cancellable := !wf.hasSettledCase(cases)
	if cancellable {
		b.checkDeadline(ctx)
	}
	isCancelled := func() bool { return cancellable && s.isCancelledByHandler(ctx) }

	live := liveSagas(ctx)
	b.setWait(w)
	defer b.setWait(nil)
	// Look again after each turn, because another branch may have taken the signal.
	for !isCancelled() {
		position, visible := b.lookUp(ctx, w)
		if visible {
			break
		}
		b.yield(position, isCancelled)
	}
	isSagaEnding := (isCancelled() && isInEndingSaga(ctx)) || wf.isLeftBehind(w)
	if isSagaEnding && wf.stopChildrenOfEndingSaga(w) {
		cancellable = false
		b.markOvertaken(live)
		for position, visible := b.lookUp(ctx, w); !visible; position, visible = b.lookUp(ctx, w) {
			b.yield(position, nil)
		}
	}

	cancelled := isCancelled()
	wf.mu.Lock()
	defer wf.mu.Unlock()
	if cancelled || wf.winningPosition(w) >= s.cursor {
		wf.abandonSignals(cases)
		return -1, fmt.Errorf("wait for %q: %w", cases[0].parts[0].park.GetName(), context.Canceled)
	}
	winner := wf.chooseWinner(cases)
	wf.markDelivered(cases[winner].position)
	for _, p := range cases[winner].parts {
		if p.done != nil {
			wf.advanceSeen(p.done)
		}
	}
	return winner, nil
}

func (b *branch) setWait(w *branchWait) {
	s := b.scheduler
	s.workflow.mu.Lock()
	defer s.workflow.mu.Unlock()
	b.wait = w
	b.ticket = s.nextTicket()
}

// lookUp returns the position that ends a wait, and whether the cursor has passed it. It reports
// the signals that the wait skips because they cannot be decoded.
func (b *branch) lookUp(ctx context.Context, w *branchWait) (position int, visible bool) {
	wf := b.scheduler.workflow
	wf.mu.Lock()
	position = wf.positionOf(w)
	visible = position < b.scheduler.cursor
	skipped := wf.takeSkipped(w.cases)
	wf.mu.Unlock()
	if len(skipped) == 0 {
		return position, visible
	}
	err := b.runTurnOperation(ctx, func(ctx context.Context) error { return reportSkipped(ctx, skipped) })
	if err != nil {
		b.exit(err)
	}
	return position, visible
}

// hasUnreportedSkips reports whether takeSkipped would return a signal. The caller must hold wf.mu.
func (wf *workflowRun) hasUnreportedSkips(cases []selectCase) bool {
	isUnreported := func(s skippedSignal) bool { return !wf.reportedSkips[s.step] }
	return slices.ContainsFunc(cases, func(c selectCase) bool { return slices.ContainsFunc(c.skipped, isUnreported) })
}

// hasSettledCase reports whether one of the futures has nothing left to wait for, because the
// handler has received its results or has cancelled it.
func (wf *workflowRun) hasSettledCase(cases []selectCase) bool {
	wf.mu.Lock()
	defer wf.mu.Unlock()
	isOpen := func(p *futurePart) bool { return p.done == nil && !p.cancelled }
	return slices.ContainsFunc(cases, func(c selectCase) bool { return !slices.ContainsFunc(c.parts, isOpen) })
}

// abandonSignals lets later waits start new timers for the signals of these cases. The caller must
// hold wf.mu.
func (wf *workflowRun) abandonSignals(cases []selectCase) {
	for _, c := range cases {
		for _, p := range c.parts {
			if p.signal != nil {
				mapPut(&wf.abandonedSignals, p.park.GetName(), true)
			}
		}
	}
}

// isCancelledByHandler reports whether ctx is cancelled although the attempt continues. It needs no
// lock.
func (s *scheduler) isCancelledByHandler(ctx context.Context) bool {
	return ctx.Err() != nil && s.outerCtx.Err() == nil
}

// checkDeadline ends the run if the handler has added a deadline to the context of a wait. Such a
// deadline would expire at another point in every replay.
func (b *branch) checkDeadline(ctx context.Context) {
	s, wf := b.scheduler, b.scheduler.workflow
	outer, outerLimited := s.outerCtx.Deadline() // read first, because an upload can extend it
	deadline, limited := ctx.Deadline()
	if limited && (!outerLimited || deadline.Before(outer)) {
		b.exit(errWaitDeadline)
	}
	wf.mu.Lock()
	defer wf.mu.Unlock()
	wf.limitKeepTime(s.outerCtx)
}

// checkSignalTimers returns an error if two branches wait for the same signal, and one of them has
// a timeout. The masters keep one timer for each signal, which would end the wrong wait.
func checkSignalTimers(waits []*branchWait) error {
	earlier := make(map[stepID]awaitedSignal)
	for _, w := range waits {
		var awaited []awaitedSignal
		for _, c := range w.cases {
			awaited = append(awaited, c.signals...)
		}
		for _, signal := range awaited {
			other, shared := earlier[parkID(signal.park)]
			timed := signal.park.GetPatience() != nil || other.park.GetPatience() != nil
			if shared && timed && other.wait != signal.wait {
				return Permanent(fmt.Errorf("two branches wait for the signal %q, so neither can have a timeout: "+
					"use Select with StartSleep", signal.park.GetName()))
			}
		}
		for _, signal := range awaited {
			earlier[parkID(signal.park)] = signal
		}
	}
	return nil
}

// closingPosition returns the position from which no step or wait may start in s, which may be nil.
// A replay must first come as far as the run that failed, or it would miss compensations. The
// caller must hold workflowRun.mu.
func (s *Saga) closingPosition() int {
	position := noPosition
	for saga := range s.selfAndOuter {
		switch {
		case saga.stoppedInThisRun:
			return anyPosition
		case saga.recordedMarker != nil:
			_, marker := saga.workflow.history.find(stepID{kind: saga.recordedMarker.GetKind(), name: saga.marker})
			position = min(position, marker)
		case saga.stopped: // it was invalid
			return anyPosition
		}
	}
	return position
}
