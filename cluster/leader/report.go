package leader

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/cluster/mutant"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// maxUnacked limits how many completions, failures and releases a worker may report before it reads
// their outcomes.
const maxUnacked = 2 * fsm.MaxSlots

// reportItemOverheadBytes is an upper bound on the size of a report item without its
// variable-length fields.
const reportItemOverheadBytes = 64

// pendingReports holds the reports of a stream that are not yet in an entry.
type pendingReports struct {
	done     []*fsmpb.Completion
	failed   []*fsmpb.Failure
	released []*fsmpb.Handback
	revision uint64 // revision of the stream's token when the oldest report was authorized
}

func (p *pendingReports) len() int { return len(p.done) + len(p.failed) + len(p.released) }

// inflightReport describes a command that carries a stream's reports.
type inflightReport struct {
	stream *Stream
	n      int // number of items
}

// Report queues completions, failures and releases. It takes ownership of the slices and their
// contents. It blocks only while too many reports await their outcomes, or while the clock is being
// checked. It fails if the stream is closed.
func (s *Stream) Report(ctx context.Context, c []*fsmpb.Completion, f []*fsmpb.Failure, r []*fsmpb.Handback) error {
	if err := s.waitUntil(ctx, func() bool { return s.unacked < maxUnacked }); err != nil {
		return err
	}
	l := s.l
	if err := l.awaitClock(ctx); err != nil {
		return err
	}
	l.admitReports(s.token.Number, c, f)
	l.mu.Lock()
	defer l.mu.Unlock()
	if s.err != nil {
		return s.err
	}
	l.keepAlive(s.session)
	if s.reports.len() == 0 {
		s.reports.revision = TokenFromContext(ctx).Revision
	}
	s.reports.done = appendReports(s.reports.done, c)
	s.reports.failed = appendReports(s.reports.failed, f)
	s.reports.released = appendReports(s.reports.released, r)
	s.unacked += len(c) + len(f) + len(r)
	l.reportsReceived += uint64(len(c) + len(f) + len(r))
	if !s.hasQueuedReports && s.reports.len() > 0 {
		s.hasQueuedReports = true
		l.reportingStreams = append(l.reportingStreams, s)
	}
	l.workReady.Notify()
	return nil
}

// appendReports appends more to have. If have is empty, it returns more without copying.
func appendReports[T any](have, more []T) []T {
	if len(have) == 0 {
		return more
	}
	return append(have, more...)
}

// addStreamReports moves a stream's reports into the entry, with one command for each kind of
// report, until the entry reaches the given bytes or transitions. An empty entry accepts one report
// even beyond those limits. addStreamReports returns true if no reports remain.
func (l *leadership) addStreamReports(d *entryDraft, s *Stream, bytes, transitions int) bool {
	p := &s.reports
	fits := func(size int) bool {
		if l.inflightBytes+d.bytes+size > maxInFlightBytes {
			return false
		}
		return d.bytes == 0 || (d.bytes+size <= bytes && d.transitions < transitions)
	}
	worker := s.session.worker
	frame := len(s.principal) + len(worker) + len(s.session.bootID) + 48
	done := takeWhile(p.done, func(c *fsmpb.Completion) bool {
		size := reportItemOverheadBytes + len(c.GetResult()) + len(c.GetContentType()) + len(c.GetResultBlob())
		for _, ref := range c.GetAttachments() {
			size += len(ref) + 4
		}
		for _, spec := range c.GetFollowUp() {
			size += proto.Size(spec) + 4
		}
		for _, r := range c.GetSignals() {
			size += proto.Size(r) + 4
		}
		if !d.tryAdd(fits, size) {
			return false
		}
		d.add(0, len(c.GetFollowUp()))
		return true
	})
	if len(done) > 0 {
		p.done = p.done[len(done):]
		l.addReport(d, s, len(done), frame, &fsmpb.Command{Kind: &fsmpb.Command_Complete{
			Complete: &fsmpb.Complete{Worker: worker, Boot: s.session.bootID, Items: done},
		}})
	}
	failed := takeWhile(p.failed, func(f *fsmpb.Failure) bool {
		size := reportItemOverheadBytes + len(f.GetResult()) + len(f.GetContentType()) + len(f.GetError()) + len(f.GetResultBlob())
		if f.Park != nil || f.Suspend != nil || f.Restart != nil {
			size = reportItemOverheadBytes + proto.Size(f)
		}
		if !d.tryAdd(fits, size) {
			return false
		}
		d.add(0, len(f.GetSuspend().GetStart())+len(f.GetSuspend().GetCancel()))
		return true
	})
	if len(failed) > 0 {
		p.failed = p.failed[len(failed):]
		l.addReport(d, s, len(failed), frame, &fsmpb.Command{Kind: &fsmpb.Command_Fail{
			Fail: &fsmpb.Fail{Worker: worker, Boot: s.session.bootID, Items: failed},
		}})
	}
	released := takeWhile(p.released, func(*fsmpb.Handback) bool { return d.tryAdd(fits, reportItemOverheadBytes) })
	if len(released) > 0 {
		p.released = p.released[len(released):]
		l.addReport(d, s, len(released), frame, &fsmpb.Command{Kind: &fsmpb.Command_Release{
			Release: &fsmpb.Release{Worker: worker, Boot: s.session.bootID, Items: released},
		}})
	}
	if p.len() > 0 {
		return false
	}
	*p = pendingReports{}
	// Wake Stream.Goodbye, which waits until all reports have entered the log.
	s.unblocked.Notify()
	return true
}

// tryAdd accounts for an item of the given size if it fits, and reports whether it did.
func (d *entryDraft) tryAdd(fits func(int) bool, size int) bool {
	if !fits(size) {
		return false
	}
	d.add(size, 1)
	return true
}

// takeWhile returns the items before the first one that does not fit.
func takeWhile[T any](items []T, fits func(T) bool) []T {
	for i, it := range items {
		if !fits(it) {
			return items[:i:i]
		}
	}
	return items
}

func (l *leadership) addReport(d *entryDraft, s *Stream, n, frame int, cmd *fsmpb.Command) {
	cmd.Principal = s.principal
	Token{Number: s.token.Number, Revision: s.reports.revision}.attachTo(cmd)
	d.bytes += frame
	phase := commandPhase(cmd)
	l.commandsByPhase[phase] = append(l.commandsByPhase[phase], entryCommand{cmd: cmd, report: inflightReport{stream: s, n: n}})
	l.e.counters.reports.Add(uint64(n))
	if mutant.On("M1") {
		early := fsm.Result{Outcome: fsm.Accepted}
		l.sendOutcomes(&l.commandsByPhase[phase][len(l.commandsByPhase[phase])-1], &early)
		l.flushStreams()
	}
	c := &s.consumer
	c.reportsInFlight += n
	l.updateRoundRobins(c)
	for i := range c.subscriptions {
		if q := c.subscriptions[i].queue; c.freeSlots() > 0 && q.unreserved(true) > 0 {
			l.distributeLater(q)
		}
	}
}

// settleReport is called when the entry with a worker's report is no longer in flight. The
// dispatcher had counted the reported tasks' slots as free in advance. It stops doing so, because
// the state now shows which slots are free.
func (l *leadership) settleReport(r *inflightReport) {
	c := &r.stream.consumer
	c.reportsInFlight -= r.n
	if !c.removed {
		l.updateRoundRobins(c)
		l.recheckConsumer(c)
	}
}

// sendOutcomes sends the outcomes of a stream's reports.
func (l *leadership) sendOutcomes(x *entryCommand, res *fsm.Result) {
	s := x.report.stream
	if s.err != nil {
		return // the worker reports again on its new stream
	}
	if res.Outcome != fsm.Accepted { // the token has changed, and is checked when the worker attaches again
		l.closeStream(s, &RejectedError{Outcome: fsm.NoSession})
		return
	}
	addOutcome := func(i int, task, fence uint64) {
		o := res.Outcome
		if i < len(res.Outcomes) {
			o = res.Outcomes[i]
		}
		s.outbox.outcomes = append(s.outbox.outcomes, TaskOutcome{Task: task, Fence: fence, Outcome: o})
		delete(s.attempts.aborted, fence)
	}
	switch k := x.cmd.Kind.(type) {
	case *fsmpb.Command_Complete:
		for i, it := range k.Complete.GetItems() {
			addOutcome(i, it.GetTask(), it.GetFence())
		}
	case *fsmpb.Command_Fail:
		for i, it := range k.Fail.GetItems() {
			addOutcome(i, it.GetTask(), it.GetFence())
		}
	case *fsmpb.Command_Release:
		for i, it := range k.Release.GetItems() {
			addOutcome(i, it.GetTask(), it.GetFence())
		}
	}
	l.flushLater(s)
}

// KeepAlive extends the session of a push worker that has responded.
func (s *Stream) KeepAlive() {
	l := s.l
	l.mu.Lock()
	defer l.mu.Unlock()
	if s.err == nil && l.open.Load() {
		l.keepAlive(s.session)
		l.e.counters.heartbeats.Add(1)
	}
}

// maxDeferredHeartbeats limits how many heartbeats the timer loop acknowledges together.
const maxDeferredHeartbeats = 32

// Heartbeat keeps the session alive. count and hash describe the attempts that the worker holds.
//
// The acknowledgement is normally deferred until the next delivery or the next session check.
// Otherwise an idle leader would wake up twice for each of its workers. It is sent immediately in
// two cases:
//   - The session has a short TTL, so its attempts need the acknowledgement soon.
//   - Many acknowledgements are already deferred. A leader with thousands of workers is awake
//     anyway, and sending all of them together would delay other work.
func (s *Stream) Heartbeat(seq uint64, count int, hash uint64) {
	l := s.l
	l.mu.Lock()
	defer l.mu.Unlock()
	if s.err != nil || !l.open.Load() {
		return
	}
	l.keepAlive(s.session)
	l.e.counters.heartbeats.Add(1)
	s.outbox.heartbeatSeq = seq
	if s.attempts.checkHeartbeat(count, hash, l.sessionNow()) {
		s.outbox.attachAgain = true
		l.e.counters.reattachRequests.Add(1)
	}
	switch {
	case heartbeatInterval(s.session.ttl) < 2*sessionCheckInterval, !s.heartbeatDeferred && len(l.deferredHeartbeats) == maxDeferredHeartbeats:
		s.wake.Notify()
	case !s.heartbeatDeferred:
		s.heartbeatDeferred = true
		l.deferredHeartbeats = append(l.deferredHeartbeats, s)
	}
}
