package leader

import (
	"time"

	"github.com/taskraft/taskraft/internal/clock/aligned"
)

// runTimers is the timer loop. It watches the sessions' deadlines and the table's next due
// time, and after closing it ends the streams.
func (l *leadership) runTimers() {
	checkTimer := time.NewTimer(aligned.Next(sessionCheckInterval))
	defer checkTimer.Stop()
	tickTimer := time.NewTimer(time.Hour)
	defer tickTimer.Stop()
	for {
		tickTimer.Reset(l.timeUntilTick())
		select {
		case <-checkTimer.C:
			checkTimer.Reset(aligned.Next(sessionCheckInterval))
			l.checkSessions()
		case <-tickTimer.C:
			l.workReady.Notify()
		case <-l.nextDueChanged:
		case <-l.closed:
			l.closeStreamsAfterGrace()
			return
		}
		l.recheckPending()
	}
}

// closeStreamsAfterGrace waits a moment for news of the next leader, so that the streams can
// be told, and then ends them.
func (l *leadership) closeStreamsAfterGrace() {
	timeout := time.NewTimer(time.Second)
	defer timeout.Stop()
	select {
	case <-l.streamsClosed:
	case <-timeout.C:
		l.redirectStreams(Leader{})
	case <-l.e.stopping:
		l.mu.Lock()
		defer l.mu.Unlock()
		l.closeStreams(Leader{}, ErrStopped)
	}
}

// timeUntilTick is how long the timer loop may sleep before a Tick is due.
func (l *leadership) timeUntilTick() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	at := l.nextTickTime()
	if at == 0 || l.tickInFlight {
		return time.Hour // applied notifies nextDueChanged
	}
	if wait := l.tickDelay(); wait > 0 {
		return wait
	}
	remaining := time.Duration(at - l.e.clock.Now())
	if remaining <= 0 {
		l.workReady.Notify()
		return sessionCheckInterval // the proposer may have no room now
	}
	return min(remaining, time.Hour)
}

// tickDelay is how long Ticks are still held back after an entry failed, or for the archive.
func (l *leadership) tickDelay() time.Duration {
	now := l.e.mono()
	if now >= l.tickRetryAt && now < l.lastTickAt+archiveTickInterval && l.isArchiveBehind() {
		return archivePollInterval
	}
	return l.tickRetryAt - now
}
