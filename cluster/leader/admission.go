package leader

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/fsm"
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
	return l.e.diskExhausted.Load() && l.e.diskLow.Load()
}

// shortageHeadroomBytes is how much a queue may still grow while the leader is low on disk or
// memory. The growth comes from the tasks that finishing tasks submit (follow-ups), or from
// workflow steps and results. Beyond this limit, the queues that cause the growth are held back.
const shortageHeadroomBytes = 16 << 20

// nextTickTime returns the cluster time at which the next Tick, the command that runs time-based
// work, is due. It returns 0 if none is due. A Tick also tells the state machine whether the leader
// is low on disk or memory, so one is due immediately when that changes.
func (l *leadership) nextTickTime() int64 {
	if shortage, _ := l.e.shortage(); shortage != l.shortageInState {
		return 1
	}
	if l.isDiskExhausted() != l.diskExhaustedInState {
		return 1
	}
	return l.nextDue
}

// admit applies admission control to cmd. It may remove child tasks from a worker's report.
func (l *leadership) admit(ctx context.Context, cmd *fsmpb.Command, d commandDemand) error {
	switch d.class {
	case upkeepWork:
		return nil
	case workerReport:
		l.admitReports(cmd.Token, cmd.GetComplete().GetItems(), cmd.GetFail().GetItems())
		l.admitCheckpoint(cmd.Token, cmd.GetCheckpoint())
		return nil
	case ongoingUpload:
		return l.admitUpload(cmd.GetOpenBlob())
	}
	if _, shortageErr := l.e.shortage(); shortageErr != nil && !l.isAwaited(cmp.Or(cmd.GetSignal(), cmd.GetSubmit().GetSignal())) {
		if duplicate, err := l.isDuplicateCall(ctx, cmd); !duplicate {
			return cmp.Or(err, shortageErr)
		}
	}
	if limited := l.chargeRateLimit(cmd.Token, d.tasks, d.alreadyAdmitted); limited != nil {
		return limited
	}
	return nil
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
	exhausted := l.isDiskExhausted()
	l.mu.Unlock()
	if exhausted && open == nil {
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
	for _, f := range failed {
		start := f.GetSuspend().GetStart()
		if f.Park != nil {
			start = []*fsmpb.Park{f.Park}
		}
		if admitted, deferral := l.admitChildTasks(token, f.Task, f.Fence, start); deferral != nil {
			f.Park, f.Suspend = nil, &fsmpb.Suspend{Start: admitted, Cancel: f.GetSuspend().GetCancel(), Keep: f.GetSuspend().GetKeep(), Handler: f.GetSuspend().GetHandler(), Deferral: deferral}
		}
	}
}

// admitCheckpoint applies admission control to a Checkpoint command, with which a running attempt
// starts child tasks. It removes the child tasks that cannot be admitted yet, and records why.
func (l *leadership) admitCheckpoint(token uint64, c *fsmpb.Checkpoint) {
	for _, s := range c.GetItems() {
		if admitted, deferral := l.admitChildTasks(token, s.Task, s.Fence, s.Start); deferral != nil {
			s.Start, s.Deferral = admitted, deferral
		}
	}
}

// admitChildTasks decides which child tasks a workflow may start now. start lists the timers,
// signals and child tasks that the workflow wants to wait for. admitted is that list without the
// child tasks that must be postponed. deferral gives the reason for postponing them, and is nil if
// all are admitted.
func (l *leadership) admitChildTasks(token, task, fence uint64, start []*fsmpb.Park) (admitted []*fsmpb.Park, deferral *fsmpb.Deferral) {
	isCall := func(p *fsmpb.Park) bool { return p.Call != nil }
	if !slices.ContainsFunc(start, isCall) {
		return start, nil
	}
	shortage, _ := l.e.shortage()
	l.e.state.mu.RLock()
	defer l.e.state.mu.RUnlock()
	admitted, deferral = l.e.state.machine.AdmissibleWaits(task, fence, start, shortage)
	if slices.ContainsFunc(admitted, isCall) {
		if limited := l.chargeRateLimit(token, countWithCallbacks(fsmpb.ChildSpecs(admitted)), false); limited != nil {
			admitted = slices.DeleteFunc(slices.Clone(admitted), isCall)
			deferral = &fsmpb.Deferral{Reason: uint32(fsm.HeldByTokenRate), Wait: int64(limited.Wait)}
		}
	}
	// Copy the deferral, because it may belong to the state.
	if deferral != nil {
		deferral = &fsmpb.Deferral{Reason: deferral.Reason, Queue: deferral.Queue, Bytes: deferral.Bytes, Wait: deferral.Wait, Calls: fsmpb.HashCalls(start) - fsmpb.HashCalls(admitted)}
	}
	return admitted, deferral
}
