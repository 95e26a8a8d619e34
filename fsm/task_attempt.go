package fsm

import (
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
	"github.com/taskraft/taskraft/fsm/rights"
)

// attemptReport is a worker process's report on one attempt.
type attemptReport struct {
	workerID, workerBootID string
	task, fence            uint64
	reportKind             Verb
	digest                 uint64
}

// complete applies a Complete command, which finishes attempts successfully.
func (m *Machine) complete(c *fsmpb.Complete) Result {
	if m.isForeignWorker(c.GetWorker()) {
		return Result{Outcome: OtherToken}
	}
	outcomes := make([]Outcome, len(c.GetItems()))
	for i, it := range c.GetItems() {
		r := attemptReport{c.GetWorker(), c.GetBoot(), it.GetTask(), it.GetFence(), VerbComplete, it.GetDigest()}
		t, o := m.checkFence(r)
		if (o == StaleTimedOut || o == TaskCancelled) && m.maySucceedLate(t, it) {
			o = Accepted
		}
		switch {
		case o == Accepted && !(m.blobs.attemptOwns(t, it.GetResultBlob()) && m.blobs.attemptOwns(t, it.GetAttachments()...)):
			m.failForUnownedBlob(t, r.digest)
			o = Conflict
		case o == Accepted:
			o = m.completeAttempt(m.cachedQueue(t.Queue), t, it)
		case o == SignalPending:
		case base.Mutated("M18") && o == AlreadyTerminal:
			late := *t
			late.EditResultFields().Result = it.GetResult()
			m.tasks.Set(t.ID, &late)
			m.updateTaskHashSum(t, &late)
		case t != nil:
			m.recordRejectedReport(t, r, o, it.GetResult())
		}
		outcomes[i] = o
	}
	return Result{Outcome: Accepted, Outcomes: outcomes}
}

// maySucceedLate reports whether a completion counts although its attempt has to stop. t is the
// task of the completion, or nil. After a timeout, the work is then done, and no other attempt has started, so a
// retry would only repeat it. A saga has to learn of its cancelled child's success, in order to undo it.
// A worker that does not supervise its handlers may also complete a handler that has noticed
// the stop and left its work unfinished.
func (m *Machine) maySucceedLate(t *Task, c *fsmpb.Completion) bool {
	return t != nil && t.State == Stopping && t.Fence == c.GetFence() && t.Supervised &&
		(t.StopCause != CauseCancelled || (m.isStoppingForSaga(t) && len(c.GetSignals()) == 0)) && // a signal could make it run again
		m.blobs.attemptOwns(t, c.GetResultBlob()) && m.blobs.attemptOwns(t, c.GetAttachments()...)
}

// failAttempts applies a Fail command, which finishes attempts without success.
func (m *Machine) failAttempts(c *fsmpb.Fail) Result {
	if m.isForeignWorker(c.GetWorker()) {
		return Result{Outcome: OtherToken}
	}
	outcomes := make([]Outcome, len(c.GetItems()))
	for i, it := range c.GetItems() {
		r := attemptReport{c.GetWorker(), c.GetBoot(), it.GetTask(), it.GetFence(), VerbFail, it.GetDigest()}
		t, o := m.checkFence(r)
		firstEvent := len(m.events)
		switch {
		case o == Accepted && !m.blobs.attemptOwns(t, it.GetResultBlob(), it.GetRestart().GetPayloadBlob()):
			m.failForUnownedBlob(t, r.digest)
		case o == Accepted:
			m.endWithoutSuccess(t, it)
		case t != nil:
			m.recordRejectedReport(t, r, o, it.GetResult())
		}
		if it.GetStep() != "" {
			setFailedStep(m.events[firstEvent:], it)
		}
		outcomes[i] = o
	}
	return Result{Outcome: Accepted, Outcomes: outcomes}
}

// setFailedStep records which workflow step has failed in the event that finished the attempt. c is
// the worker's failure report, and events holds the events that applying it has emitted. It also
// does so for an attempt that has timed out, because the report finishes such an attempt even
// though it is rejected.
func setFailedStep(events []Event, c *fsmpb.Failure) {
	for i := range events {
		e := &events[i]
		if e.Fence == c.GetFence() && (e.Cause == CauseFailed || e.Cause == CauseTimedOut) {
			e.Try = &StepTry{Step: c.GetStep(), Elapsed: c.GetStepElapsed()}
		}
	}
}

// endWithoutSuccess finishes t's current attempt as the worker's report c specifies: it restarts
// the workflow, suspends the workflow, or fails the attempt. The caller must have checked the
// report's fencing token.
func (m *Machine) endWithoutSuccess(t *Task, c *fsmpb.Failure) {
	q := m.queueStates[t.Queue]
	switch {
	case !m.atLevel(feature.Workflows):
		m.failOrSuspendBelowLevel4(q, t, c)
	case c.GetRestart() != nil && t.MustCompensate():
		m.finishCompensation(q, t, VerbFail, c.GetDigest())
	case c.GetRestart() != nil:
		m.restartWorkflow(q, t, c.GetDigest(), c.GetRestart())
	case c.GetSuspend() != nil:
		m.parkAttempt(q, t, c.GetDigest(), c.GetSuspend())
	case c.GetPark() != nil:
		m.parkAttempt(q, t, c.GetDigest(), &fsmpb.Suspend{Start: []*fsmpb.Park{c.GetPark()}})
	default:
		m.failAttempt(q, t, reportedFailure(c))
	}
}

func reportedFailure(c *fsmpb.Failure) failureReport {
	return failureReport{
		verb: VerbFail, digest: c.GetDigest(), err: Clip(c.GetError(), MaxError),
		isPermanent: c.GetPermanent(), isSnooze: c.GetSnooze(), hold: HoldScope(c.GetHold()), retryElsewhere: c.GetElsewhere(), retryAfter: c.GetRetryAfter(),
		result: c.GetResult(), blob: c.GetResultBlob(), contentType: c.GetContentType(),
	}
}

// releaseAttempts applies a Release command, with which a worker gives tasks back to their queues
// without finishing them. If an attempt was lost with its session, its task is in the queue
// already.
func (m *Machine) releaseAttempts(c *fsmpb.Release) Result {
	if m.isForeignWorker(c.GetWorker()) {
		return Result{Outcome: OtherToken}
	}
	outcomes := make([]Outcome, len(c.GetItems()))
	for i, it := range c.GetItems() {
		r := attemptReport{c.GetWorker(), c.GetBoot(), it.GetTask(), it.GetFence(), VerbRelease, 0}
		t, o := m.checkFence(r)
		switch {
		case o == Accepted && t.State == Running:
			m.handBack(m.queueStates[t.Queue], t, it)
		case o != Accepted && t != nil:
			m.recordRejectedReport(t, r, o, nil)
		}
		outcomes[i] = o
	}
	return Result{Outcome: Accepted, Outcomes: outcomes}
}

// checkFence checks a report's fencing token (S6). If the outcome is Accepted, the attempt is
// valid. t is then either Running, or Ready with an attempt that was lost with its session but that
// its worker can still complete. For any other outcome, t is nil unless the task's record shows
// that the worker has held that fence.
func (m *Machine) checkFence(r attemptReport) (t *Task, o Outcome) {
	t, o = m.findTask(r.task)
	if t == nil {
		return nil, o
	}
	if r.fence == 0 {
		return nil, UnknownTask
	}
	if r.fence == t.Fence || (base.Mutated("M5") && t.State == Running && r.workerID == t.Worker) {
		switch {
		case r.workerID != t.Worker || r.workerBootID != t.Boot:
			return nil, UnknownTask
		case t.State == Running, t.Redeemable && m.callerMay(rights.Work, t.Queue):
			return t, Accepted
		case t.StopCause == CauseCancelled:
			return t, TaskCancelled
		default:
			return t, StaleTimedOut
		}
	}
	for i := len(t.Ended) - 1; i >= 0; i-- {
		if e := &t.Ended[i]; e.Fence == r.fence {
			return checkEndedFence(t, e, r)
		}
	}
	if len(t.Ended) == KeepEnded && r.fence < t.Ended[0].Fence {
		// The fencing token is older than every attempt that the task still has a record of.
		return nil, staleOutcome(t)
	}
	return nil, UnknownTask
}

// checkEndedFence returns the outcome of a report on an attempt that has already finished.
func checkEndedFence(t *Task, e *EndedAttempt, r attemptReport) (*Task, Outcome) {
	switch {
	case e.Worker != r.workerID || e.Boot != r.workerBootID:
		return nil, UnknownTask
	case e.Verb == VerbNone:
		return t, staleOutcome(t)
	case e.Verb != r.reportKind || e.Digest != r.digest:
		return t, Conflict
	case e.Verb == VerbComplete && e.Cause == CauseParked:
		return t, SignalPending
	default:
		return t, Duplicate
	}
}

// staleOutcome returns the outcome for a worker that completes, fails or releases an attempt whose
// fencing token is no longer valid. The outcome depends on the task's current state.
func staleOutcome(t *Task) Outcome {
	switch t.State {
	case Running, Stopping:
		return StaleReassigned
	case Scheduled, Ready:
		return StaleTimedOut
	case Cancelled:
		return TaskCancelled
	default:
		return AlreadyTerminal
	}
}

// recordRejectedReport stores the result of a rejected report in the task. A report on a Stopping
// attempt also confirms that the attempt has stopped.
func (m *Machine) recordRejectedReport(old *Task, r attemptReport, o Outcome, result []byte) {
	q := m.queueStates[old.Queue]
	confirms := old.State == Stopping && old.Fence == r.fence
	if o != Duplicate && (r.reportKind == VerbComplete || !confirms) {
		m.emit(Event{Kind: ReportRefused, Outcome: o, Task: old, Fence: r.fence, Name: r.workerID})
	}
	if o != Duplicate && (r.reportKind == VerbComplete || len(result) > 0) && !old.HasSuperseded(r.fence) {
		t := *old
		kept := result[:min(len(result), MaxSuperseded)]
		t.EditExtras().Superseded = record.AppendCopy(t.Superseded(), Superseded{
			Fence: r.fence, Worker: r.workerID, Outcome: o,
			Result: slices.Clone(kept), Truncated: len(kept) < len(result), At: m.now,
		}, KeepSuperseded)
		m.put(q, old, &t)
		m.retention.indexQueue(q)
		old = &t
	}
	if confirms {
		m.confirmStop(q, old, m.mayReportUnfinishedWork(old))
	}
}

// findTask returns a task, or nil and the outcome that explains its absence. If the task belongs to
// a committed batch and has no record yet, findTask creates its record and those of the batch's
// earlier tasks.
func (m *Machine) findTask(id uint64) (*Task, Outcome) {
	if t, ok := m.tasks.Get(id); ok {
		return t, OutcomeNone
	}
	if !m.wasIssued(id) {
		return nil, UnknownTask
	}
	if m.batches.batchesWithWork.Len() > 0 {
		if t := m.createDeferredUpTo(id); t != nil {
			return t, OutcomeNone
		}
	}
	return nil, Forgotten
}

// Clip truncates s to at most n bytes, without splitting a character.
func Clip(s string, n int) string {
	if len(s) <= n {
		return s
	}
	for n > 0 && !utf8.RuneStart(s[n]) {
		n--
	}
	return strings.Clone(s[:n]) // copy, so that the rest of s can be garbage collected
}
