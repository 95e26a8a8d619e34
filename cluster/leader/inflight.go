package leader

import (
	"slices"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// inflightEntry tracks an entry from when it is built until its result is known.
type inflightEntry struct {
	stamp    int64         // the entry's cluster time, which is unique within the term
	builtAt  time.Duration // monotonic time at which the entry was built
	bytes    int
	commands []entryCommand
	future   Future
	settled  bool // the entry was applied or has failed, and all callers were notified
}

// entryCommand is a command in an entry, with the recipient of its result. Apart from cmd and
// submittedTasks, at most one field is set.
type entryCommand struct {
	cmd            *fsmpb.Command
	proposal       *proposal
	report         inflightReport
	reservation    reservation
	expire         *session
	isTick         bool
	firstHeartbeat *session    // the session that the command marks as sending heartbeats
	submittedTasks []taskCount // for a submit, the tasks that it adds to each queue
}

// findInflight returns the in-flight entry that was just applied, or nil if the applied entry is
// from another leader or term.
func (l *leadership) findInflight(a *fsm.Applied) *inflightEntry {
	if a.NotLeader || a.Term != l.term {
		return nil
	}
	for _, f := range l.inflight {
		if f.stamp == a.Stamp {
			return f
		}
	}
	return nil
}

// deliverResults passes the results of an applied entry to the proposals and streams that wait for
// them. m is nil if the call is not part of the entry's apply.
func (l *leadership) deliverResults(m *fsm.Machine, f *inflightEntry, a *fsm.Applied) {
	pos := Position{Term: a.Term, Index: a.Index}
	for i := range f.commands {
		x, res := &f.commands[i], &a.Results[i]
		switch {
		case x.proposal != nil:
			l.completeProposal(m, x, res, pos)
		case x.report.stream != nil:
			l.sendOutcomes(x, res)
		case x.reservation.consumer != nil:
			l.e.counters.assigned.Add(uint64(len(res.Tasks)))
		}
	}
}

// completeProposal runs the proposal's apply hooks, and then sends the result to its caller.
func (l *leadership) completeProposal(m *fsm.Machine, x *entryCommand, res *fsm.Result, pos Position) {
	p := x.proposal
	if p.hooks.attach != nil && m != nil {
		l.registerStream(m, p.hooks.attach, res)
	}
	if p.hooks.poll != nil {
		l.pollApplied(p.hooks.poll)
	}
	p.finish(proposalResult{res: *res, pos: pos})
}

// tickRetryDelay keeps Ticks from being retried in a busy loop while entries fail and no leader
// change is known yet.
const tickRetryDelay = 50 * time.Millisecond

// failEntry notifies all callers of an entry that it was not applied, or that its outcome is
// unknown.
func (l *leadership) failEntry(f *inflightEntry, err error) {
	l.tickRetryAt = l.e.mono() + tickRetryDelay
	for i := range f.commands {
		x := &f.commands[i]
		switch {
		case x.proposal != nil:
			x.proposal.finish(proposalResult{err: err})
		case x.report.stream != nil:
			l.markEntryFailed(x.report.stream)
		case x.firstHeartbeat != nil:
			// The first heartbeat was not recorded in the log. Clear the flag, so that the next
			// heartbeat proposes the command again.
			x.firstHeartbeat.sendsHeartbeats = false
		}
	}
	l.recheckReservations(f)
}

// recheckReservations schedules new planning for the tasks that an entry had reserved for
// assignment. That covers the queues of those tasks, and the consumers that were to receive a
// broadcast task. It is needed only for entries that leadership.applied has not handled, such as
// failed ones.
func (l *leadership) recheckReservations(f *inflightEntry) {
	for i := range f.commands {
		for _, tc := range f.commands[i].reservation.queues {
			l.recheckQueue(tc.queue)
		}
		if r := &f.commands[i].reservation; r.hasBroadcastTask {
			l.consumersToRecheck = append(l.consumersToRecheck, r.consumer)
		}
	}
}

// settleEntry removes an entry from the in-flight list and releases its reservations.
func (l *leadership) settleEntry(f *inflightEntry) {
	f.settled = true
	l.inflight = slices.DeleteFunc(l.inflight, func(x *inflightEntry) bool { return x == f })
	l.inflightBytes -= f.bytes
	for i := range f.commands {
		x := &f.commands[i]
		for _, tc := range x.submittedTasks {
			tc.queue.incomingTasks -= tc.n
			l.dropIfUnused(tc.queue)
		}
		switch {
		case x.report.stream != nil:
			l.settleReport(&x.report)
		case x.reservation.consumer != nil:
			l.releaseReservation(&x.reservation)
		case x.expire != nil:
			x.expire.expiring = false
		case x.isTick:
			l.tickInFlight, l.lastTickAt = false, l.e.mono()
			l.nextDueChanged.Notify()
		}
	}
}

// recycleEntry adds an entry to the free list. Neither the proposer nor awaitEntries may use the
// entry afterwards.
func (l *leadership) recycleEntry(f *inflightEntry) {
	clear(f.commands)
	f.commands = f.commands[:0]
	f.future = nil
	f.settled = false
	if len(l.freeEntries) < 2*maxInFlight {
		l.freeEntries = append(l.freeEntries, f)
	}
}
