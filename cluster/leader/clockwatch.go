package leader

import (
	"context"
	"log/slog"
	"time"

	"github.com/taskraft/taskraft/internal/clock/aligned"
	"github.com/taskraft/taskraft/internal/clock/sleep"
)

const (
	// readClocksWithin is how long the leader tries to read a majority of the clocks. Commands may be waiting for that.
	readClocksWithin = 10 * time.Second
	readClocksPause  = 100 * time.Millisecond
)

// awaitClock delays a command while the table's clock may be behind, as after the machine has slept. Delays,
// deadlines and retention count from the command's entry, so a step right after it would cut them short (S10).
func (l *leadership) awaitClock(ctx context.Context) error {
	for l.e.clock.mayBeBehind() {
		select {
		case l.clockWanted <- struct{}{}:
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
	adjust := time.NewTimer(aligned.Next(adjustEvery))
	defer adjust.Stop()
	spare := time.NewTimer(l.e.cfg.SessionTTL)
	defer spare.Stop()
	for {
		select {
		case <-adjust.C:
			adjust.Reset(aligned.Next(adjustEvery))
		case <-l.clockWanted:
		case skip := <-l.timeSkips:
			spare.Reset(l.skipTime(skip))
		case <-spare.C:
			l.endSparing()
		case <-l.closed:
			return
		}
		origin := l.e.clock.src.origin()
		if by := l.dueStep(); by > 0 {
			spare.Reset(l.stepClock(by))
			l.e.log.Warn("cluster time moved forward to the masters' clocks", slog.Duration("dur", by))
		}
		l.e.clock.checkedOrigin.Store(origin)
		l.logTimeOffset()
	}
}

// dueStep slews the table's clock, and returns the step that two readings of the masters' clocks call for, or 0.
// A single reading may be outdated, or distorted by a pause of this process.
func (l *leadership) dueStep() time.Duration {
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

// readClocks asks the masters for their clocks until a majority has responded, or readClocksWithin has passed.
func (l *leadership) readClocks() Clocks {
	ctx, cancel := context.WithTimeout(l.ctx, readClocksWithin)
	defer cancel()
	for {
		clocks := l.e.replicator.ReadClocks(ctx)
		if clocks.HasMajority() || sleep.For(ctx, readClocksPause) != nil {
			return clocks
		}
	}
}

// logTimeOffset logs when the table's time begins or ceases to differ from the masters' clocks.
func (l *leadership) logTimeOffset() {
	switch offset, wrong := l.e.TimeOffset(); {
	case wrong == l.timeWrong:
	case wrong:
		l.timeWrong = true
		l.e.log.Warn("cluster time differs from the masters' clocks", slog.Duration("offset", offset))
	default:
		l.timeWrong = false
		l.e.log.Info("cluster time agrees with the masters' clocks again")
	}
}

// stepClock moves the table's clock forward. The attempts whose deadlines it passes have not had that time,
// so their timeouts are spared until the last of them would have been due, and for a TTL at least.
func (l *leadership) stepClock(by time.Duration) (spare time.Duration) {
	select {
	case l.firing <- struct{}{}:
		defer func() { <-l.firing }()
	case <-l.closed:
		return 0
	}
	t := l.e.table
	t.mu.RLock()
	defer t.mu.RUnlock()
	l.mu.Lock() // no entry is built meanwhile
	defer l.mu.Unlock()
	before := l.e.clock.Now()
	l.e.clock.step(by)
	l.spareBefore = l.e.clock.Now()
	spare = max(l.e.cfg.SessionTTL, l.sparedUntil-l.aliveNow())
	for id := range l.byID { // order-free: a maximum
		for held := range t.machine.HeldTasks(id) {
			if held.Deadline <= l.spareBefore {
				spare = max(spare, time.Duration(held.Deadline-before))
			}
		}
	}
	l.sparedUntil = l.aliveNow() + spare
	l.nextDue = t.machine.NextDueSparing(l.spareBefore)
	l.nextDueChanged.Notify()
	l.schedulesChanged.Notify()
	return spare
}

// endSparing ends the period of one TTL in which the attempts are spared whose timeouts
// fell due while there was no leader: it was their workers' time to report. It also ends the period
// after a step of the clock.
func (l *leadership) endSparing() {
	t := l.e.table
	t.mu.RLock()
	defer t.mu.RUnlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.spareBefore = 0
	l.nextDue = t.machine.NextDue()
	l.nextDueChanged.Notify()
}
