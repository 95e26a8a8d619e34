package leader

import (
	"time"

	"github.com/taskraft/taskraft/internal/clock/aligned"
)

// runTimers is the timer loop. It watches the sessions' deadlines and the table's next due
// time, and after closing it ends the streams.
func (l *leadership) runTimers() {
	look := time.NewTimer(aligned.Next(sweepEvery))
	defer look.Stop()
	due := time.NewTimer(time.Hour)
	defer due.Stop()
	for {
		due.Reset(l.untilDue())
		select {
		case <-look.C:
			look.Reset(aligned.Next(sweepEvery))
			l.sweep()
		case <-due.C:
			l.work.Notify()
		case <-l.nextDueChanged:
		case <-l.closed:
			l.endStreamsAfterClose()
			return
		}
		l.recheckPending()
	}
}

// endStreamsAfterClose waits a moment for news of the next leader, so that the streams can
// be told, and then ends them.
func (l *leadership) endStreamsAfterClose() {
	patience := time.NewTimer(time.Second)
	defer patience.Stop()
	select {
	case <-l.streamsEnded:
	case <-patience.C:
		l.redirectStreams(Leader{})
	case <-l.e.stopping:
		l.mu.Lock()
		defer l.mu.Unlock()
		l.endStreams(Leader{}, ErrStopped)
	}
}

// untilDue is how long the timer loop may sleep before a Tick is due.
func (l *leadership) untilDue() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	at := l.tickAt()
	if at == 0 || l.ticking {
		return time.Hour // applied notifies nextDueChanged
	}
	if wait := l.tickDelay(); wait > 0 {
		return wait
	}
	left := time.Duration(at - l.e.clock.Now())
	if left <= 0 {
		l.work.Notify()
		return sweepEvery // the proposer may have no room now
	}
	return min(left, time.Hour)
}

// tickDelay is how long Ticks are still held back after an entry failed, or for the archive.
func (l *leadership) tickDelay() time.Duration {
	now := l.e.mono()
	if now >= l.ticksFrom && now < l.tickedAt+archiveHoldsTicks && l.archiveBehind() {
		return archivePoll
	}
	return l.ticksFrom - now
}
