package leader

import "time"

const (
	// maxLinger limits how long an entry waits for more commands. The wait is also limited to twice
	// the latency of the last entry, because two separate entries would have been committed by
	// then.
	maxLinger = 3 * time.Millisecond
	// scoreToLinger is the number of consecutive entries whose callers must all have returned before
	// the next entry waits for them.
	scoreToLinger = 8
	// lateCallerPenalty is subtracted from the streak when a caller does not return. Independent callers,
	// which return only by chance, then rarely reach scoreToLinger. Callers in a loop soon share an
	// entry again after one of them was late.
	lateCallerPenalty = 3
	// maxLingerCallers is the largest number of callers and assigned tasks in an entry for which
	// the next entry waits. With more, entries are large enough without lingering.
	maxLingerCallers = 128
)

// lingerState implements the group-commit delay: the next entry may wait briefly, so that commands
// that are about to arrive can share it.
//
// Independent callers need no delay, because an entry contains all commands that arrived while the
// previous entry was in flight. But a client that submits tasks in a loop returns with a new
// command as soon as it has its response, and so does a worker with short tasks. If the first of
// those commands got its own entry, the others would wait for that entry to commit, and every entry
// costs each master a disk write.
//
// The next entry therefore waits for the previous entry's callers if recent callers have
// consistently returned immediately. If a caller does not return, the delay is paid once. Lingering
// then resumes only after all callers have returned a few more times.
type lingerState struct {
	proposalLoops    closedLoopTracker // tracks the callers of propose
	reportLoops      closedLoopTracker // tracks the tasks assigned to streams, each of which returns as a report
	reportsReceived  uint64            // total number of items that streams have reported
	lastEntryLatency time.Duration     // from build to apply
	lingerTimer      *time.Timer       // ends the wait; nil if no entry is lingering
}

// closedLoopTracker tracks whether the callers that received an entry's results return with new
// commands.
type closedLoopTracker struct {
	expectedCommands      uint64 // number of callers in the last entry
	arrivalsBeforeResults uint64 // total arrivals before those callers received their results
	closedLoopScore       int    // entries whose callers all returned, minus the penalties for misses
}

// recordEntry updates the streak, and starts waiting for the callers of a new entry. answered is
// their number, and arrived is the total number of arrivals before they received their results.
func (r *closedLoopTracker) recordEntry(answered int, arrived uint64) {
	switch {
	case r.expectedCommands == 0:
	case arrived-r.arrivalsBeforeResults >= r.expectedCommands:
		r.closedLoopScore = min(r.closedLoopScore+1, scoreToLinger)
	default:
		r.closedLoopScore = max(r.closedLoopScore-lateCallerPenalty, 0)
	}
	r.expectedCommands, r.arrivalsBeforeResults = uint64(answered), arrived
}

// expectsMoreCommands reports whether the callers have been returning reliably, and some of them have not
// returned yet.
func (r *closedLoopTracker) expectsMoreCommands(arrived uint64) bool {
	return r.closedLoopScore == scoreToLinger && arrived-r.arrivalsBeforeResults < r.expectedCommands
}

// recordTimeout gives up on the missing callers, and applies the penalty for a miss.
func (r *closedLoopTracker) recordTimeout(arrived uint64) {
	if r.expectsMoreCommands(arrived) {
		r.expectedCommands, r.closedLoopScore = 0, scoreToLinger-lateCallerPenalty
	}
}

// shouldLinger reports whether the next entry should wait for more commands. It starts or stops the
// linger timer accordingly.
func (l *leadership) shouldLinger() bool {
	if len(l.inflight) > 0 || !l.hasWork() || l.backlogHasBytes(minPipelinedBytes) ||
		(!l.proposalLoops.expectsMoreCommands(l.inbox.arrived.Load()) && !l.reportLoops.expectsMoreCommands(l.reportsReceived)) {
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
	l.proposalLoops.recordTimeout(l.inbox.arrived.Load())
	l.reportLoops.recordTimeout(l.reportsReceived)
	l.workReady.Notify()
}

// recordResponses updates the return trackers with the callers and assigned tasks of an applied
// entry. arrived is the total number of proposals before its results were delivered.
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
	l.proposalLoops.recordEntry(callers, arrived)
	l.reportLoops.recordEntry(tasks, l.reportsReceived)
}
