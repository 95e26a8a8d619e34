package leader

import (
	"slices"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// inflightEntry is an entry from when it is built until its result is known.
type inflightEntry struct {
	stamp    int64         // its time: identifies it within the term
	builtAt  time.Duration // monotonic
	bytes    int
	commands []entryCommand
	future   Future
	settled  bool // applied or failed: all its callers have been answered
}

// entryCommand is a command of an entry and where its result goes; besides cmd and
// incoming one field is set.
type entryCommand struct {
	cmd            *fsmpb.Command
	proposal       *proposal
	report         inflightReport
	reservation    reservation
	expire         *session
	tick           bool
	firstHeartbeat *session    // recorded as a session that sends heartbeats
	incoming       []taskCount // of a submit: tasks that its queues will get
}

// findInflight returns the entry in flight that was just applied; nil if it is of another
// leader or term.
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

// deliverResults passes the results of an applied entry on.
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

// completeProposal answers a caller, after what must happen in the same apply.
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

// tickRetryDelay keeps the leader's own commands from being retried in a busy loop while
// entries fail and no change of leader is known yet.
const tickRetryDelay = 50 * time.Millisecond

// failEntry reports to all callers of an entry that it was not applied, or that this is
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
			x.firstHeartbeat.sendsHeartbeats = false // recorded with its next heartbeat
		}
	}
	l.recheckPlanned(f)
}

// recheckPlanned has the queues checked again from which an entry's assignments were
// planned, and the consumers that were to get a broadcast's target: no apply did that.
func (l *leadership) recheckPlanned(f *inflightEntry) {
	for i := range f.commands {
		for _, tc := range f.commands[i].reservation.queues {
			l.recheckQueue(tc.queue)
		}
		if r := &f.commands[i].reservation; r.target {
			l.consumersToRecheck = append(l.consumersToRecheck, r.consumer)
		}
	}
}

// settleEntry removes an entry from those in flight and releases what was reserved for it.
func (l *leadership) settleEntry(f *inflightEntry) {
	f.settled = true
	l.inflight = slices.DeleteFunc(l.inflight, func(x *inflightEntry) bool { return x == f })
	l.inflightBytes -= f.bytes
	for i := range f.commands {
		x := &f.commands[i]
		for _, tc := range x.incoming {
			tc.queue.incoming -= tc.n
			l.dropIfUnused(tc.queue)
		}
		switch {
		case x.report.stream != nil:
			l.settleReport(&x.report)
		case x.reservation.consumer != nil:
			l.releaseReservation(&x.reservation)
		case x.expire != nil:
			x.expire.expiring = false
		case x.tick:
			l.tickInFlight, l.lastTickAt = false, l.e.mono()
			l.nextDueChanged.Notify()
		}
	}
}

// recycleEntry keeps the memory of an entry that neither the proposer nor awaitEntries needs any
// more.
func (l *leadership) recycleEntry(f *inflightEntry) {
	clear(f.commands)
	f.commands, f.future, f.settled = f.commands[:0], nil, false
	if len(l.freeEntries) < 2*maxInFlight {
		l.freeEntries = append(l.freeEntries, f)
	}
}
