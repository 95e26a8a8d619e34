package leader

import (
	"slices"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Budgets within an entry. Worker reports have priority because they free slots, but they never
// fill the entry while proposals are waiting. Some capacity always remains for assignments.
const (
	maxReportTransitions   = fsm.MaxTransitions / 3
	maxProposalTransitions = 2 * fsm.MaxTransitions / 3 // limit for proposals and worker reports together
	maxReportBytes         = 3 * maxEntryBytes / 4
	maxAssignBytes         = 16 // upper bound on an Assign's size, without its principal
)

// entryBuilder holds the work that is waiting for the next entry, and the entries in flight.
type entryBuilder struct {
	backlog                   []*proposal // drained from the inbox; valid from backlogHead on, oldest first
	backlogHead               int
	reportingStreams          []*Stream // streams with reports to propose, oldest first
	sessionsToExpire          []*session
	firstHeartbeatsToRecord   []*session // sessions whose first heartbeat must be recorded in the log
	unconfirmedToRecord       []*session // sessions with attempts in session.unconfirmed
	lastEntryHadLargeProposal bool       // the previous entry started with a large proposal
	chunks                    chunkLane

	toSettle      chan *inflightEntry // passes entries to awaitEntries, in log order
	inflight      []*inflightEntry    // entries whose result is not yet known, in log order
	inflightBytes int
	tickInFlight  bool
	tickBudget
	freeEntries     []*inflightEntry
	commandsByPhase [numPhases][]entryCommand // scratch space for the entry being built
}

func (b *entryBuilder) init() { b.toSettle = make(chan *inflightEntry, 16*maxInFlight) }

// entryDraft tracks the size of the entry being built.
type entryDraft struct {
	bytes, transitions int
	// tickTransitions is the part of transitions that is due to a Tick command: 1 if the entry has
	// one, and otherwise 0.
	tickTransitions int
	hasChunks       bool
}

func (d *entryDraft) add(bytes, transitions int) {
	d.bytes += bytes
	d.transitions += transitions
}

// buildEntry builds the next entry from the waiting work. It returns nil if there is no work, if
// too much is in flight, or if the entry should linger. Within an entry the order is: session
// changes, reports, tick, failures, submits, assignments.
func (l *leadership) buildEntry() (*inflightEntry, *fsm.Entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.open.Load() || len(l.inflight) >= maxInFlight {
		return nil, nil
	}
	l.backlog = l.inbox.drain(l.backlog)
	if len(l.inflight) >= maxInFlightIfSmallBacklog && !l.backlogHasBytes(minPipelinedBytes) {
		return nil, nil
	}
	if l.shouldLinger() {
		return nil, nil
	}
	if p := l.oldestProposal(); p != nil && l.inflightBytes+p.size > maxInFlightBytes {
		return nil, nil
	}
	var d entryDraft
	l.addUnconfirmedAttempts(&d)
	l.addSessionExpirations(&d)
	l.addFirstHeartbeats(&d)
	if !l.chunks.lastEntryHadChunks {
		l.addChunks(&d)
	}
	if p := l.oldestProposal(); !d.hasChunks {
		l.lastEntryHadLargeProposal = p != nil && p.isLarge() && !(l.lastEntryHadLargeProposal && len(l.reportingStreams) > 0)
		if l.lastEntryHadLargeProposal {
			// Add the large proposal first. Worker reports then fill the rest of the entry.
			l.addProposal(&d, l.popProposal())
		}
	}
	l.addReports(&d)
	for p := l.oldestProposal(); p != nil && l.fits(&d, p); p = l.oldestProposal() {
		l.addProposal(&d, l.popProposal())
	}
	now := l.e.clock.Now()
	// A Tick command times out overdue attempts, and normally only one is in flight. An entry that
	// reports failures still needs its own, because the Tick in flight may be older than the
	// deadline of a failed attempt.
	if at := l.nextTickTime(); at != 0 && at <= now && (!l.tickInFlight || len(l.commandsByPhase[phaseFailure]) > 0) && l.tickDelay() <= 0 {
		l.addTick(&d)
	}
	l.addAssigns(&d)
	if d.bytes == 0 {
		l.addChunks(&d)
	}
	l.chunks.lastEntryHadChunks = d.hasChunks
	if d.bytes == 0 {
		return nil, nil
	}
	return l.assembleEntry(&d)
}

// backlogHasBytes reports whether the proposals in the backlog total at least the given size.
func (l *leadership) backlogHasBytes(bytes int) bool {
	for _, p := range l.backlog[l.backlogHead:] {
		bytes -= p.size
		if bytes <= 0 {
			return true
		}
	}
	return false
}

// assembleEntry concatenates the collected commands in phase order, stamps the entry, and records
// it as in flight.
func (l *leadership) assembleEntry(d *entryDraft) (*inflightEntry, *fsm.Entry) {
	f := &inflightEntry{}
	if n := len(l.freeEntries); n > 0 {
		f, l.freeEntries = l.freeEntries[n-1], l.freeEntries[:n-1]
	}
	for c := range l.commandsByPhase {
		f.commands = append(f.commands, l.commandsByPhase[c]...)
		clear(l.commandsByPhase[c])
		l.commandsByPhase[c] = l.commandsByPhase[c][:0]
	}
	f.bytes = d.bytes
	f.stamp = l.e.clock.nextStamp()
	f.builtAt = l.e.mono()
	entry := &fsm.Entry{
		Level: l.appliedFeatureLevel, Term: l.term, Now: f.stamp,
		Commands: make([]*fsmpb.Command, len(f.commands)),
	}
	for i := range f.commands {
		entry.Commands[i] = f.commands[i].cmd
	}
	l.countForegroundWork(d, f.builtAt)
	l.inflight = append(l.inflight, f)
	l.inflightBytes += f.bytes
	l.e.counters.entries.Add(1)
	l.e.counters.commands.Add(uint64(len(f.commands)))
	return f, entry
}

// oldestProposal returns the next proposal, or nil. Withdrawn proposals are dropped.
func (l *leadership) oldestProposal() *proposal {
	for l.backlogHead < len(l.backlog) {
		if p := l.backlog[l.backlogHead]; p.state.Load() == proposalQueued {
			return p
		}
		l.popProposal()
	}
	return nil
}

func (l *leadership) popProposal() *proposal {
	p := l.backlog[l.backlogHead]
	l.backlog[l.backlogHead] = nil
	l.backlogHead++
	if l.backlogHead == len(l.backlog) {
		l.backlog, l.backlogHead = l.backlog[:0], 0
	}
	l.inbox.waiting.Add(-1)
	return p
}

// isLarge reports whether a proposal would rarely fit into an entry after the reports. Such a
// proposal is added before the reports, but only in every other entry while reports are waiting.
func (p *proposal) isLarge() bool {
	return p.size > maxEntryBytes-maxReportBytes || p.transitions > maxProposalTransitions-maxReportTransitions
}

func (l *leadership) fits(d *entryDraft, p *proposal) bool {
	return d.bytes+p.size <= maxEntryBytes && d.transitions+p.transitions <= maxProposalTransitions
}

// addProposal adds a proposal to the entry, unless it is withdrawn.
func (l *leadership) addProposal(d *entryDraft, p *proposal) {
	if !p.state.CompareAndSwap(proposalQueued, proposalTaken) {
		return
	}
	x := entryCommand{cmd: p.cmd, proposal: p}
	if s := p.cmd.GetSubmit(); s != nil {
		x.submittedTasks = l.expectSubmitted(s.GetTasks())
	}
	l.commandsByPhase[p.phase] = append(l.commandsByPhase[p.phase], x)
	d.add(p.size, p.transitions)
}

// addReports adds the task results that workers have reported on their streams to the entry. It
// takes one stream after another, until the entry's budget for reports is used up.
func (l *leadership) addReports(d *entryDraft) {
	bytes, transitions := maxEntryBytes, maxProposalTransitions
	if l.oldestProposal() != nil {
		bytes = max(maxReportBytes, d.bytes)
		transitions = max(maxReportTransitions, d.transitions)
	}
	n := 0
	for n < len(l.reportingStreams) {
		s := l.reportingStreams[n]
		if !l.addStreamReports(d, s, bytes, transitions) {
			break // the stream's remaining reports go into a later entry
		}
		s.hasQueuedReports = false
		n++
	}
	if n > 0 {
		l.reportingStreams = slices.Delete(l.reportingStreams, 0, n)
	} else if len(l.reportingStreams) > 1 { // move a stream with many reports to the back
		s := l.reportingStreams[0]
		l.reportingStreams = append(slices.Delete(l.reportingStreams, 0, 1), s)
	}
}

func (l *leadership) addTick(d *entryDraft) {
	l.tickInFlight, d.tickTransitions = true, 1
	cmd := &fsmpb.Command{Principal: l.principal, Kind: &fsmpb.Command_Tick{Tick: &fsmpb.Tick{SpareBefore: l.postponeTimeoutsUpTo, Most: l.tickLimit(d)}}}
	if shortage, _ := l.e.shortage(); shortage != fsm.NotHeld {
		cmd.GetTick().Shortage, cmd.GetTick().Headroom = uint32(shortage), shortageHeadroomBytes
	}
	cmd.GetTick().Exhausted = l.isDiskExhausted()
	l.commandsByPhase[phaseTick] = append(l.commandsByPhase[phaseTick], entryCommand{cmd: cmd, isTick: true})
	d.add(len(l.principal)+38, 1)
	l.e.counters.ticks.Add(1)
}

// addSessionExpirations adds an ExpireSession for each session whose heartbeats stopped, unless
// they have resumed.
func (l *leadership) addSessionExpirations(d *entryDraft) {
	for _, s := range l.sessionsToExpire {
		if !l.isOverdue(s) {
			s.expiring = false
			continue
		}
		// Record again that the worker is draining, because the entry that first recorded it may
		// have failed.
		if s.draining {
			cmd := updateSessionCommand(l.ctx, s.worker, &fsmpb.UpdateSession{Session: s.id, Draining: true})
			l.commandsByPhase[phaseSession] = append(l.commandsByPhase[phaseSession], entryCommand{cmd: cmd})
			d.add(len(cmd.GetPrincipal())+24, 1)
		}
		cmd := &fsmpb.Command{
			Principal: l.principal,
			Kind:      &fsmpb.Command_ExpireSession{ExpireSession: &fsmpb.ExpireSession{Session: s.id}},
		}
		l.commandsByPhase[phaseSession] = append(l.commandsByPhase[phaseSession], entryCommand{cmd: cmd, expire: s})
		d.add(len(l.principal)+24, 1)
	}
	l.sessionsToExpire = l.sessionsToExpire[:0]
}

// addFirstHeartbeats adds a command for each polling worker that has sent its first heartbeat. The
// command records in the state that the worker's session sends heartbeats.
func (l *leadership) addFirstHeartbeats(d *entryDraft) {
	for _, s := range l.firstHeartbeatsToRecord {
		if l.sessionsByID[s.id] != s {
			continue
		}
		cmd := updateSessionCommand(l.ctx, s.worker, &fsmpb.UpdateSession{Session: s.id, Beats: true})
		l.commandsByPhase[phaseSession] = append(l.commandsByPhase[phaseSession], entryCommand{cmd: cmd, firstHeartbeat: s})
		d.add(len(cmd.GetPrincipal())+24, 1)
	}
	l.firstHeartbeatsToRecord = l.firstHeartbeatsToRecord[:0]
}

// hasWork reports whether buildEntry would find any work other than chunks.
func (l *leadership) hasWork() bool {
	at := l.nextTickTime()
	return l.inbox.waiting.Load() > 0 || len(l.reportingStreams) > 0 || len(l.sessionsToExpire) > 0 || len(l.firstHeartbeatsToRecord) > 0 ||
		len(l.unconfirmedToRecord) > 0 || len(l.planned) > 0 ||
		(at != 0 && !l.tickInFlight && at <= l.e.clock.Now() && l.tickDelay() <= 0)
}

// failQueued closes the inboxes, and fails every proposal that is not yet in an entry. Those
// proposals are never applied.
func (l *leadership) failQueued(err error) {
	l.inbox.close()
	l.backlog = l.inbox.drain(l.backlog)
	for p := l.oldestProposal(); p != nil; p = l.oldestProposal() {
		l.popProposal().reject(err)
	}
	l.chunks.close(err)
	l.reportingStreams = nil
	l.sessionsToExpire = nil
	l.firstHeartbeatsToRecord = nil
	l.unconfirmedToRecord = nil
}
