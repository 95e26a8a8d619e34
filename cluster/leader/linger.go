package leader

import "time"

const (
	// maxLinger limits how long an entry waits for more commands. The wait is also limited to twice
	// the latency of the last entry, because two separate entries would have been committed by
	// then.
	maxLinger = 3 * time.Millisecond
	// scoreToLinger is the closedLoopScore at which the next entry starts to wait for more
	// commands. From 0, it takes this many consecutive entries whose callers all sent a new command
	// right after their response.
	scoreToLinger = 8
	// lateCallerPenalty is subtracted from closedLoopScore when a caller does not send a new
	// command in time. Independent callers send one only by chance, so their score rarely reaches
	// scoreToLinger. Callers that submit in a loop soon reach it again after one of them was late.
	lateCallerPenalty = 3
	// maxLingerCallers disables the group-commit delay under high load. If an entry has more
	// callers and assigned tasks than this, the next entry does not wait for them, because entries
	// are already large enough.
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
	// proposalLoops tracks whether callers propose another command right after their response.
	proposalLoops closedLoopTracker
	// reportLoops tracks whether workers report on their tasks right after the tasks are assigned.
	reportLoops      closedLoopTracker
	reportsReceived  uint64        // total number of items that streams have reported
	lastEntryLatency time.Duration // from build to apply
	// lingerTimer ends the next entry's wait for more commands. It is nil if no entry is waiting.
	lingerTimer *time.Timer
}

// closedLoopTracker detects callers that work in a closed loop, that is, that send a new command as
// soon as they receive the result of the previous one.
type closedLoopTracker struct {
	// expectedCommands is how many new commands should arrive: one for each caller in the last
	// entry.
	expectedCommands uint64
	// arrivalsBeforeResults is the total number of commands that had arrived before the last
	// entry's results were delivered.
	arrivalsBeforeResults uint64
	// closedLoopScore rises by one for each entry whose callers all sent a new command in time, up
	// to scoreToLinger. It falls by lateCallerPenalty for each entry whose callers did not.
	closedLoopScore int
}

// recordEntry is called for each applied entry. It scores the previous entry by whether all its
// callers have sent a new command, and then starts to expect commands from this entry's callers.
// answered is the number of these callers. arrived is the total number of commands that had arrived
// before they received their results.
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

// expectsMoreCommands reports whether more commands are likely to arrive very soon. That is the
// case if recent callers have reliably sent a new command right after their response, and some of
// the last entry's callers have not sent theirs yet.
func (r *closedLoopTracker) expectsMoreCommands(arrived uint64) bool {
	return r.closedLoopScore == scoreToLinger && arrived-r.arrivalsBeforeResults < r.expectedCommands
}

// recordTimeout is called when the wait for more commands times out. If this tracker was the reason
// to wait (see expectsMoreCommands), it stops expecting the missing commands and lowers the score
// by lateCallerPenalty.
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

// recordResponses records how many new commands to expect after an applied entry: one from each
// caller, and one report for each task assigned to a stream. arrived is the total number of
// proposals that had arrived before the entry's results were delivered.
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
