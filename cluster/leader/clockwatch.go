package leader

import (
	"context"
	"log/slog"
	"time"

	"github.com/taskraft/taskraft/internal/clock/aligned"
	"github.com/taskraft/taskraft/internal/clock/sleep"
)

const (
	// readClocksTimeout is how long the leader tries to read a majority of the clocks. Commands may be waiting for that.
	readClocksTimeout    = 10 * time.Second
	readClocksRetryDelay = 100 * time.Millisecond
)

// awaitClock delays a command while the table's clock may be behind, as after the machine has slept. Delays,
// deadlines and retention count from the command's entry, so a step right after it would cut them short (S10).
func (l *leadership) awaitClock(ctx context.Context) error {
	for l.e.clock.mayBeBehind() {
		select {
		case l.clockCheckRequests <- struct{}{}:
		case <-l.closed:
			return nil // the caller finds the gate closed
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// watchClock keeps the table's clock with the masters' clocks until the leadership ends.
func (l *leadership) watchClock() {
	adjustTimer := time.NewTimer(aligned.Next(clockAdjustInterval))
	defer adjustTimer.Stop()
	graceTimer := time.NewTimer(l.e.cfg.SessionTTL)
	defer graceTimer.Stop()
	for {
		select {
		case <-adjustTimer.C:
			adjustTimer.Reset(aligned.Next(clockAdjustInterval))
		case <-l.clockCheckRequests:
		case skip := <-l.skipRequests:
			graceTimer.Reset(l.skipTime(skip))
		case <-graceTimer.C:
			l.endTimeoutGrace()
		case <-l.closed:
			return
		}
		origin := l.e.clock.src.origin()
		if by := l.adjustClock(); by > 0 {
			graceTimer.Reset(l.stepClock(by))
			l.e.log.Warn("cluster time moved forward to the masters' clocks", slog.Duration("dur", by))
		}
		l.e.clock.checkedOrigin.Store(origin)
		l.logTimeOffset()
	}
}

// adjustClock slews the table's clock, and returns the step that two readings of the masters' clocks call for, or 0.
// A single reading may be outdated, or distorted by a pause of this process.
func (l *leadership) adjustClock() time.Duration {
	clocks := l.e.replicator.PeerClocks()
	if l.e.clock.mayBeBehind() {
		clocks = l.readClocks()
	}
	by := l.e.clock.adjust(clocks)
	if by == 0 {
		return 0
	}
	return min(by, l.e.clock.adjust(l.readClocks()))
}

// readClocks asks the masters for their clocks until a majority has responded, or readClocksTimeout has passed.
func (l *leadership) readClocks() Clocks {
	ctx, cancel := context.WithTimeout(l.ctx, readClocksTimeout)
	defer cancel()
	for {
		clocks := l.e.replicator.ReadClocks(ctx)
		if clocks.HasMajority() || sleep.For(ctx, readClocksRetryDelay) != nil {
			return clocks
		}
	}
}

// logTimeOffset logs when the table's time begins or ceases to differ from the masters' clocks.
func (l *leadership) logTimeOffset() {
	switch offset, differs := l.e.TimeOffset(); {
	case differs == l.timeDiffers:
	case differs:
		l.timeDiffers = true
		l.e.log.Warn("cluster time differs from the masters' clocks", slog.Duration("offset", offset))
	default:
		l.timeDiffers = false
		l.e.log.Info("cluster time agrees with the masters' clocks again")
	}
}

// stepClock moves the table's clock forward. The attempts whose deadlines it passes have not had that time,
// so their timeouts are spared until the last of them would have been due, and for a TTL at least.
func (l *leadership) stepClock(by time.Duration) (grace time.Duration) {
	select {
	case l.fireLock <- struct{}{}:
		defer func() { <-l.fireLock }()
	case <-l.closed:
		return 0
	}
	t := l.e.state
	t.mu.RLock()
	defer t.mu.RUnlock()
	l.mu.Lock() // no entry is built meanwhile
	defer l.mu.Unlock()
	before := l.e.clock.Now()
	l.e.clock.step(by)
	l.spareBefore = l.e.clock.Now()
	grace = max(l.e.cfg.SessionTTL, l.sparedUntil-l.sessionNow())
	for id := range l.sessionsByID { // order-free: a maximum
		for held := range t.machine.HeldTasks(id) {
			if held.Deadline <= l.spareBefore {
				grace = max(grace, time.Duration(held.Deadline-before))
			}
		}
	}
	l.sparedUntil = l.sessionNow() + grace
	l.nextDue = t.machine.NextDueSparing(l.spareBefore)
	l.nextDueChanged.Notify()
	l.schedulesChanged.Notify()
	return grace
}

// endTimeoutGrace ends the period of one TTL in which the attempts are spared whose timeouts
// fell due while there was no leader: it was their workers' time to report. It also ends the period
// after a step of the clock.
func (l *leadership) endTimeoutGrace() {
	t := l.e.state
	t.mu.RLock()
	defer t.mu.RUnlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.spareBefore = 0
	l.nextDue = t.machine.NextDue()
	l.nextDueChanged.Notify()
}
