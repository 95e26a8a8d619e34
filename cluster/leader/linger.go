package leader

import "time"

const (
	// maxLinger bounds how long an entry waits for further commands. Twice the time that
	// the last entry took bounds it as well: two entries would be through by then.
	maxLinger = 3 * time.Millisecond
	// minStreak is the number of entries in a row after which all callers must have
	// returned before the next entry waits for them.
	minStreak = 8
	// missCosts is how many of them a miss takes back. Independent callers, which return by chance, then
	// hardly ever get that far, while those in a loop soon share an entry again after one was late.
	missCosts = 3
	// maxAwaited is the most answers of an entry whose callers are waited for: with more,
	// enough commands come together anyway.
	maxAwaited = 128
)

// linger is the group-commit delay: the next entry may wait a moment, so that commands
// which are about to arrive share it. Independent callers need no delay: an entry holds
// all commands that arrived while the one before it was in flight. But a program that
// submits one task after the other returns as soon as it is answered, and so does a worker
// with short tasks. If the first command to arrive had an entry of its own, all others
// would wait until that was through, and each entry costs every master a write. So if
// recent callers returned at once, entry after entry, the next entry waits for them. If
// one does not return, the entry waits for it once, and then not again before all have
// returned a few times.
type linger struct {
	callerReturns   returnRecord  // of callers of propose
	reportReturns   returnRecord  // of streams that were given tasks: each task returns as a report
	reportsReceived uint64        // items that streams have reported since the start
	lastEntryTook   time.Duration // from its building to its apply
	lingerTimer     *time.Timer   // ends the wait; nil: no entry waits
}

// returnRecord tracks whether the callers that an entry answered return with new commands.
type returnRecord struct {
	expected uint64 // callers answered by the last entry
	before   uint64 // arrivals before those answers
	streak   int    // entries after which all returned, less the misses
}

// answered notes that an entry has answered so many callers, after so many arrivals in
// all.
func (r *returnRecord) answered(answered int, arrived uint64) {
	switch {
	case r.expected == 0:
	case arrived-r.before >= r.expected:
		r.streak = min(r.streak+1, minStreak)
	default:
		r.streak = max(r.streak-missCosts, 0)
	}
	r.expected, r.before = uint64(answered), arrived
}

// missing reports whether callers that have returned every time are not back yet.
func (r *returnRecord) missing(arrived uint64) bool {
	return r.streak == minStreak && arrived-r.before < r.expected
}

// forgetMissing stops waiting for missing callers until their streak is whole again.
func (r *returnRecord) forgetMissing(arrived uint64) {
	if r.missing(arrived) {
		r.expected, r.streak = 0, minStreak-missCosts
	}
}

// lingers reports whether the next entry should wait for more commands.
func (l *leadership) lingers() bool {
	if len(l.inflight) > 0 || !l.hasWork() || l.backlogHas(worthwhile) ||
		!l.callerReturns.missing(l.inbox.arrived.Load()) && !l.reportReturns.missing(l.reportsReceived) {
		if l.lingerTimer != nil {
			l.lingerTimer.Stop()
			l.lingerTimer = nil
		}
		return false
	}
	if l.lingerTimer == nil {
		l.lingerTimer = time.AfterFunc(min(maxLinger, 2*l.lastEntryTook), l.stopLingering)
	}
	return true
}

func (l *leadership) stopLingering() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.callerReturns.forgetMissing(l.inbox.arrived.Load())
	l.reportReturns.forgetMissing(l.reportsReceived)
	l.work.Notify()
}

// noteAnswered counts the callers and tasks that a settled entry answered; arrived is the
// number of proposals before that.
func (l *leadership) noteAnswered(f *inflightEntry, arrived uint64) {
	l.lastEntryTook = l.e.mono() - f.builtAt
	callers, tasks := 0, 0
	for i := range f.commands {
		switch x := &f.commands[i]; {
		case x.proposal != nil && !hasChunk(x.cmd):
			callers++
		case x.reservation.consumer != nil && x.reservation.consumer.stream != nil:
			tasks += x.reservation.n
		}
	}
	if callers+tasks > maxAwaited {
		callers, tasks = 0, 0
	}
	l.callerReturns.answered(callers, arrived)
	l.reportReturns.answered(tasks, l.reportsReceived)
}
