package leader

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// admissionState holds the data for admission control, which every command passes before it enters
// the log (S35). The leader checks the conditions that only it knows: its disk space, its memory
// and the rate limits of tokens. The state machine checks the limits of queues.
type admissionState struct {
	rateLimiter tokenRateLimiter
	tokens      atomic.Pointer[fsm.Tokens] // the state's tokens, readable without State.mu
	// shortageInState is the resource (disk or memory) that the leader is low on, as last recorded
	// in the state machine. A Tick command records it there. The field is guarded by leadership.mu.
	shortageInState fsm.HoldReason
	// diskExhaustedInState is whether the leader's disk is nearly full, as last recorded in the
	// state machine. A Tick command records it there. The field is guarded by leadership.mu.
	diskExhaustedInState bool
}

// observeState copies the parts of the state that admission needs.
func (a *admissionState) observeState(m *fsm.Machine) {
	a.tokens.Store(m.Tokens())
	a.shortageInState = m.Shortage()
	a.diskExhaustedInState = m.DiskExhausted()
}

// shortage returns the resource that this master is low on, and the error with which to reject new
// work. It returns fsm.NotHeld and nil if there is no shortage.
func (e *Engine) shortage() (fsm.HoldReason, error) {
	switch {
	case e.diskLow.Load():
		return fsm.HeldByDisk, ErrDiskLow
	case e.memoryLow.Load():
		return fsm.HeldByMemory, ErrMemoryLow
	}
	return fsm.NotHeld, nil
}

// setShortageFlag sets one of the engine's shortage flags. A change wakes the timer loop, so that a
// Tick reports it to the state machine.
func (e *Engine) setShortageFlag(flag *atomic.Bool, on bool) {
	changed := flag.Swap(on) != on
	if l := e.leadership.Load(); l != nil && changed {
		l.nextDueChanged.Notify()
	}
}

// isDiskExhausted reports whether the disk is so full that even work that was already accepted must
// wait. Tick commands pass this value to the state machine. The caller must hold l.mu.
func (l *leadership) isDiskExhausted() bool {
	return l.e.diskExhausted.Load() && l.e.diskLow.Load() && l.appliedFeatureLevel >= feature.Shares
}

// shortageHeadroomBytes is how much a queue may still grow while the leader is low on disk or
// memory. The growth comes from the tasks that finishing tasks submit (follow-ups), or from
// workflow steps and results. Beyond this limit, the queues that cause the growth are held back.
const shortageHeadroomBytes = 16 << 20

// nextTickTime returns the cluster time at which the next Tick, the command that runs time-based
// work, is due. It returns 0 if none is due. A Tick also tells the state machine whether the leader
// is low on disk or memory, so one is due immediately when that changes.
func (l *leadership) nextTickTime() int64 {
	if shortage, _ := l.e.shortage(); shortage != l.shortageInState && l.appliedFeatureLevel >= feature.Admission {
		return 1
	}
	if l.isDiskExhausted() != l.diskExhaustedInState {
		return 1
	}
	return l.nextDue
}

// admit applies admission control to cmd, and returns the command to propose. That is normally cmd
// itself. The exception is a Checkpoint command that starts child tasks, which admitCheckpoint may
// replace with a command that retries the workflow later.
func (l *leadership) admit(ctx context.Context, cmd *fsmpb.Command, d commandDemand) (*fsmpb.Command, error) {
	switch d.class {
	case upkeepWork:
		return cmd, nil
	case workerReport:
		l.admitReports(cmd.Token, cmd.GetComplete().GetItems(), cmd.GetFail().GetItems())
		return l.admitCheckpoint(cmd), nil
	case ongoingUpload:
		return cmd, l.admitUpload(cmd.GetOpenBlob())
	}
	if _, shortageErr := l.e.shortage(); shortageErr != nil && !l.isAwaited(cmp.Or(cmd.GetSignal(), cmd.GetSubmit().GetSignal())) {
		if duplicate, err := l.isDuplicateCall(ctx, cmd); !duplicate {
			return nil, cmp.Or(err, shortageErr)
		}
	}
	if limited := l.chargeRateLimit(cmd.Token, d.tasks, d.alreadyAdmitted); limited != nil {
		return nil, limited
	}
	return cmd, nil
}

// admitUpload applies admission control to one command of a blob upload that must be allowed to
// complete. open is the command that starts the upload, or nil for a later chunk.
//
// If the disk is nearly full, the command that starts an attempt's upload still enters the log,
// with NoDisk set and without data. This keeps the wait for disk space from counting against the
// attempt's timeout (S51).
func (l *leadership) admitUpload(open *fsmpb.OpenBlob) error {
	if !l.e.diskLow.Load() {
		return nil
	}
	l.mu.Lock()
	hasShares, exhausted := l.appliedFeatureLevel >= feature.Shares, l.isDiskExhausted()
	l.mu.Unlock()
	if !hasShares || (exhausted && open == nil) {
		return ErrDiskLow
	}
	if exhausted {
		open.NoDisk = true
		open.First = nil
	}
	return nil
}

// isDuplicateCall reports whether cmd is a retry that would only return the result of an earlier
// try. That try may still be queued or in flight, so isDuplicateCall first commits an empty command
// as a barrier.
func (l *leadership) isDuplicateCall(ctx context.Context, cmd *fsmpb.Command) (bool, error) {
	if !cmd.GetCall().GetRepeat() {
		return false, nil
	}
	barrier := &fsmpb.Command{Principal: l.principal, Kind: &fsmpb.Command_Cancel{Cancel: new(fsmpb.Cancel)}}
	if _, _, err := l.commit(ctx, barrier, applyHooks{}); err != nil {
		return false, err
	}
	l.e.state.mu.RLock()
	defer l.e.state.mu.RUnlock()
	return !l.e.state.machine.IsNewCall(cmd), nil
}

// isAwaited reports whether a task is waiting for the signal s, which may be nil. Such a signal is
// admitted during a shortage, because it lets the task continue and free space.
func (l *leadership) isAwaited(s *fsmpb.Signal) bool {
	if s == nil {
		return false
	}
	l.e.state.mu.RLock()
	defer l.e.state.mu.RUnlock()
	return l.e.state.machine.IsAwaited(s)
}

// chargeRateLimit charges n tasks to a token (see tokenRateLimiter.reserve). It returns nil if the
// tasks are admitted.
func (l *leadership) chargeRateLimit(token uint64, n int, force bool) *RateLimitError {
	if token == 0 {
		return nil
	}
	t := l.tokens.Load().Numbered(token)
	if wait := l.rateLimiter.reserve(t, n, force, time.Now()); wait > 0 {
		return &RateLimitError{t, wait}
	}
	return nil
}

// admitReports applies admission control to the completions and failures that a worker reports. It
// charges the tasks that a completion submits (follow-ups) to the token's rate limit.
//
// An item in failed may suspend a workflow and start child tasks. admitReports removes the child
// tasks that cannot be admitted yet, by modifying failed in place.
func (l *leadership) admitReports(token uint64, done []*fsmpb.Completion, failed []*fsmpb.Failure) {
	for _, c := range done {
		if len(c.FollowUp) > 0 {
			l.chargeRateLimit(token, countWithCallbacks(c.FollowUp), true)
		}
	}
	for i, f := range failed {
		start := f.GetSuspend().GetStart()
		if f.Park != nil {
			start = []*fsmpb.Park{f.Park}
		}
		switch admitted, deferral, deferrable := l.admitChildTasks(token, f.Task, f.Fence, start); {
		case deferral == nil:
		case deferrable:
			f.Park, f.Suspend = nil, &fsmpb.Suspend{Start: admitted, Cancel: f.GetSuspend().GetCancel(), Keep: f.GetSuspend().GetKeep(), Handler: f.GetSuspend().GetHandler(), Deferral: deferral}
		default:
			failed[i] = snoozeFailure(f.Task, f.Fence, f.Digest, deferral)
		}
	}
}

// admitCheckpoint applies admission control to a Checkpoint command, with which a running attempt
// starts child tasks. It removes the child tasks that cannot be admitted yet, and records why. If
// the feature level cannot record that, it returns a Fail command instead, which ends the attempt
// and retries the task later.
func (l *leadership) admitCheckpoint(cmd *fsmpb.Command) *fsmpb.Command {
	c := cmd.GetCheckpoint()
	for _, s := range c.GetItems() {
		switch admitted, deferral, deferrable := l.admitChildTasks(cmd.Token, s.Task, s.Fence, s.Start); {
		case deferral == nil:
		case deferrable:
			s.Start, s.Deferral = admitted, deferral
		default:
			fail := &fsmpb.Fail{Worker: c.Worker, Boot: c.Boot, Items: []*fsmpb.Failure{snoozeFailure(s.Task, s.Fence, 0, deferral)}}
			return &fsmpb.Command{Principal: cmd.Principal, Token: cmd.Token, Kind: &fsmpb.Command_Fail{Fail: fail}}
		}
	}
	return cmd
}

// admitChildTasks decides which child tasks a workflow may start now. start lists the timers,
// signals and child tasks that the workflow wants to wait for. admitted is that list without the
// child tasks that must be postponed. deferral gives the reason for postponing them, and is nil if
// all are admitted.
//
// deferrable reports whether the state machine can postpone part of such a list, which requires
// feature.Admission. If it cannot, the queue limits admit the whole list as long as one child task
// fits.
func (l *leadership) admitChildTasks(token, task, fence uint64, start []*fsmpb.Park) (admitted []*fsmpb.Park, deferral *fsmpb.Deferral, deferrable bool) {
	isCall := func(p *fsmpb.Park) bool { return p.Call != nil }
	if !slices.ContainsFunc(start, isCall) {
		return start, nil, false
	}
	shortage, _ := l.e.shortage()
	l.e.state.mu.RLock()
	defer l.e.state.mu.RUnlock()
	admitted, deferral = l.e.state.machine.AdmissibleWaits(task, fence, start, shortage)
	deferrable = l.e.state.machine.FeatureLevel() >= feature.Admission
	if slices.ContainsFunc(admitted, isCall) {
		if !deferrable {
			admitted, deferral = start, nil
		}
		if limited := l.chargeRateLimit(token, countWithCallbacks(fsmpb.ChildSpecs(admitted)), false); limited != nil {
			admitted = slices.DeleteFunc(slices.Clone(admitted), isCall)
			deferral = &fsmpb.Deferral{Reason: uint32(fsm.HeldByTokenRate), Wait: int64(limited.Wait)}
		}
	}
	// Copy the deferral, because it may belong to the state.
	if deferral != nil {
		deferral = &fsmpb.Deferral{Reason: deferral.Reason, Queue: deferral.Queue, Bytes: deferral.Bytes, Wait: deferral.Wait, Calls: fsmpb.HashCalls(start) - fsmpb.HashCalls(admitted)}
	}
	return admitted, deferral, deferrable
}

// minSnoozeDelay is the minimum delay before a workflow is retried after its child tasks could not
// be admitted.
const minSnoozeDelay = 2 * fsm.Second

// snoozeFailure returns a report that ends an attempt without counting a failure, and schedules a
// retry. It is used when a workflow's child tasks cannot be admitted, and the cluster is below
// feature.Admission, so that the state machine cannot postpone the child tasks alone.
func snoozeFailure(task, fence, digest uint64, deferral *fsmpb.Deferral) *fsmpb.Failure {
	return &fsmpb.Failure{
		Task: task, Fence: fence, Digest: digest, Snooze: true, RetryAfter: max(deferral.Wait, minSnoozeDelay),
		Error: "its child tasks wait for room: " + fsm.HoldReason(deferral.Reason).String(),
	}
}
