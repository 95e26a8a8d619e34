package leader

import (
	"time"

	"github.com/taskraft/taskraft/internal/clock/aligned"
)

// runTimers is the timer loop. It checks the sessions periodically, and wakes the proposer when a
// Tick is due. After the leadership closes, it closes the streams.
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

// closeStreamsAfterGrace waits up to a second for the next leader to be announced, so that the
// streams can be redirected to it. After that it closes them without naming a leader.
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

// timeUntilTick returns how long the timer loop may sleep before a Tick is due. If one is already
// due, it wakes the proposer.
func (l *leadership) timeUntilTick() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	at := l.nextTickTime()
	if at == 0 || l.tickInFlight {
		// A long sleep is safe, because nextDueChanged wakes the timer loop when an entry changes
		// the time of the next Tick, or when the Tick in flight completes.
		return time.Hour
	}
	if wait := l.tickDelay(); wait > 0 {
		return wait
	}
	remaining := time.Duration(at - l.e.clock.Now())
	if remaining <= 0 {
		l.workReady.Notify()
		return sessionCheckInterval // the proposer may be unable to build an entry right now
	}
	return min(remaining, time.Hour)
}

// tickDelay returns how much longer the next Tick, the command that runs background work, must
// wait. It waits after a failed entry, and while the archive's writer is behind. The result is not
// positive if there is no delay.
func (l *leadership) tickDelay() time.Duration {
	now := l.e.mono()
	if now >= l.tickRetryAt && now < l.lastTickAt+archiveTickInterval && l.isArchiveBehind() {
		return archivePollInterval
	}
	return l.tickRetryAt - now
}
