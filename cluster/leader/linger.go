package leader

import "time"

const (
	// maxLinger bounds how long an entry waits for further commands. Twice the time that
	// the last entry took bounds it as well: two entries would be through by then.
	maxLinger = 3 * time.Millisecond
	// minStreak is the number of entries in a row after which all callers must have
	// returned before the next entry waits for them.
	minStreak = 8
	// missPenalty is how many of them a miss takes back. Independent callers, which return by chance, then
	// hardly ever get that far, while those in a loop soon share an entry again after one was late.
	missPenalty = 3
	// maxLingerCallers is the most answers of an entry whose callers are waited for: with more,
	// enough commands come together anyway.
	maxLingerCallers = 128
)

// lingerState is the group-commit delay: the next entry may wait a moment, so that commands
// which are about to arrive share it. Independent callers need no delay: an entry holds
// all commands that arrived while the one before it was in flight. But a program that
// submits one task after the other returns as soon as it is answered, and so does a worker
// with short tasks. If the first command to arrive had an entry of its own, all others
// would wait until that was through, and each entry costs every master a write. So if
// recent callers returned at once, entry after entry, the next entry waits for them. If
// one does not return, the entry waits for it once, and then not again before all have
// returned a few times.
type lingerState struct {
	callerReturns    returnTracker // of callers of propose
	reportReturns    returnTracker // of streams that were given tasks: each task returns as a report
	reportsReceived  uint64        // items that streams have reported since the start
	lastEntryLatency time.Duration // from its building to its apply
	lingerTimer      *time.Timer   // ends the wait; nil: no entry waits
}

// returnTracker tracks whether the callers that an entry answered return with new commands.
type returnTracker struct {
	expected      uint64 // callers answered by the last entry
	arrivedBefore uint64 // arrivals before those answers
	streak        int    // entries after which all returned, less the misses
}

// recordEntry notes that an entry has answered so many callers, after so many arrivals in
// all.
func (r *returnTracker) recordEntry(answered int, arrived uint64) {
	switch {
	case r.expected == 0:
	case arrived-r.arrivedBefore >= r.expected:
		r.streak = min(r.streak+1, minStreak)
	default:
		r.streak = max(r.streak-missPenalty, 0)
	}
	r.expected, r.arrivedBefore = uint64(answered), arrived
}

// isWaiting reports whether callers that have returned every time are not back yet.
func (r *returnTracker) isWaiting(arrived uint64) bool {
	return r.streak == minStreak && arrived-r.arrivedBefore < r.expected
}

// stopWaiting stops waiting for missing callers until their streak is whole again.
func (r *returnTracker) stopWaiting(arrived uint64) {
	if r.isWaiting(arrived) {
		r.expected, r.streak = 0, minStreak-missPenalty
	}
}

// shouldLinger reports whether the next entry should wait for more commands.
func (l *leadership) shouldLinger() bool {
	if len(l.inflight) > 0 || !l.hasWork() || l.backlogHasBytes(minPipelinedBytes) ||
		!l.callerReturns.isWaiting(l.inbox.arrived.Load()) && !l.reportReturns.isWaiting(l.reportsReceived) {
		if l.lingerTimer != nil {
			l.lingerTimer.Stop()
			l.lingerTimer = nil
		}
		return false
	}
	if l.lingerTimer == nil {
		l.lingerTimer = time.AfterFunc(min(maxLinger, 2*l.lastEntryLatency), l.stopLingering)
	}
	return true
}

func (l *leadership) stopLingering() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.callerReturns.stopWaiting(l.inbox.arrived.Load())
	l.reportReturns.stopWaiting(l.reportsReceived)
	l.workReady.Notify()
}

// recordResponses counts the callers and tasks that a settled entry answered; arrived is the
// number of proposals before that.
func (l *leadership) recordResponses(f *inflightEntry, arrived uint64) {
	l.lastEntryLatency = l.e.mono() - f.builtAt
	callers, tasks := 0, 0
	for i := range f.commands {
		switch x := &f.commands[i]; {
		case x.proposal != nil && !hasChunk(x.cmd):
			callers++
		case x.reservation.consumer != nil && x.reservation.consumer.stream != nil:
			tasks += x.reservation.n
		}
	}
	if callers+tasks > maxLingerCallers {
		callers, tasks = 0, 0
	}
	l.callerReturns.recordEntry(callers, arrived)
	l.reportReturns.recordEntry(tasks, l.reportsReceived)
}
