package leader

import (
	"context"
	"log/slog"
	"time"

	"github.com/taskraft/taskraft/internal/clock/aligned"
	"github.com/taskraft/taskraft/internal/clock/sleep"
)

const (
	// readClocksTimeout limits how long the leader tries to read a majority of the clocks. Commands
	// may be blocked in awaitClock during that time.
	readClocksTimeout    = 10 * time.Second
	readClocksRetryDelay = 100 * time.Millisecond
)

// awaitClock delays a command while cluster time may be behind the real time, for example after the
// machine was suspended. Delays, deadlines and retention are measured from the timestamp of the
// command's entry. If cluster time jumped forward right after that entry, they would be cut short,
// and a task could start too early (S10).
func (l *leadership) awaitClock(ctx context.Context) error {
	for l.e.clock.hasWallJumpedForward() {
		select {
		case l.clockCheckRequests <- struct{}{}:
		case <-l.closed:
			return nil // the caller will find that the leadership is closed
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// watchClock keeps cluster time in sync with the masters' clocks until the leadership closes.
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
		wallAtMonoZero := l.e.clock.src.wallAtMonoZero()
		if by := l.adjustClock(); by > 0 {
			graceTimer.Reset(l.stepClock(by))
			l.e.log.Warn("cluster time moved forward to the masters' clocks", slog.Duration("dur", by))
		}
		l.e.clock.checkedWallAtMonoZero.Store(wallAtMonoZero)
		l.logTimeOffset()
	}
}

// adjustClock slews the clock, and returns the forward step that is needed, or 0. A step requires
// two readings of the masters' clocks, because a single reading may be outdated, or distorted by a
// pause of this process.
func (l *leadership) adjustClock() time.Duration {
	clocks := l.e.replicator.PeerClocks()
	if l.e.clock.hasWallJumpedForward() {
		clocks = l.readClocks()
	}
	by := l.e.clock.adjust(clocks)
	if by == 0 {
		return 0
	}
	return min(by, l.e.clock.adjust(l.readClocks()))
}

// readClocks queries the masters' clocks until a majority has responded, or readClocksTimeout has
// passed.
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

// logTimeOffset logs when cluster time starts or stops differing from the masters' clocks.
func (l *leadership) logTimeOffset() {
	switch offset, differs := l.e.TimeOffset(); {
	case differs == l.loggedTimeOffset:
	case differs:
		l.loggedTimeOffset = true
		l.e.log.Warn("cluster time differs from the masters' clocks", slog.Duration("offset", offset))
	default:
		l.loggedTimeOffset = false
		l.e.log.Info("cluster time agrees with the masters' clocks again")
	}
}

// stepClock makes cluster time jump forward. Attempts whose deadlines fall within the skipped time
// have not really had that time to run, so their timeouts are postponed. stepClock returns the
// length of this grace period. It lasts until the last of those deadlines would have been reached
// without the jump, and at least one session TTL.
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
	l.mu.Lock() // keeps entries from being built while the clock jumps
	defer l.mu.Unlock()
	before := l.e.clock.Now()
	l.e.clock.step(by)
	l.postponeTimeoutsUpTo = l.e.clock.Now()
	grace = max(l.e.cfg.SessionTTL, l.timeoutGraceEnd-l.sessionNow())
	for id := range l.sessionsByID { // order-free: computes a maximum
		for held := range t.machine.HeldTasks(id) {
			if held.Deadline <= l.postponeTimeoutsUpTo {
				grace = max(grace, time.Duration(held.Deadline-before))
			}
		}
	}
	l.timeoutGraceEnd = l.sessionNow() + grace
	l.nextDue = t.machine.NextDueSparing(l.postponeTimeoutsUpTo)
	l.nextDueChanged.Notify()
	l.schedulesChanged.Notify()
	return grace
}

// endTimeoutGrace ends the grace period in which overdue attempts do not time out. A new leader
// grants that period, for one session TTL, to attempts whose deadlines passed before its term,
// because workers could not report without a leader. A forward jump of cluster time starts a
// similar period.
func (l *leadership) endTimeoutGrace() {
	t := l.e.state
	t.mu.RLock()
	defer t.mu.RUnlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.postponeTimeoutsUpTo = 0
	l.nextDue = t.machine.NextDue()
	l.nextDueChanged.Notify()
}
