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

// admissionState checks what only the leader knows, before a command enters the log: its disk, its memory and the rate
// limits of tokens (S35). The state machine checks the limits of queues.
type admissionState struct {
	rateLimiter          tokenRateLimiter
	tokens               atomic.Pointer[fsm.Tokens] // of the table, for use without its lock
	appliedShortage      fsm.HoldReason             // guarded by leadership.mu
	appliedDiskExhausted bool                       // the same
}

// observeState copies what admission needs of the table.
func (a *admissionState) observeState(m *fsm.Machine) {
	a.tokens.Store(m.Tokens())
	a.appliedShortage = m.Shortage()
	a.appliedDiskExhausted = m.DiskExhausted()
}

// shortage returns what this master is low on, and the error for new work; fsm.NotHeld and nil if nothing.
func (e *Engine) shortage() (fsm.HoldReason, error) {
	switch {
	case e.diskLow.Load():
		return fsm.HeldByDisk, ErrDiskLow
	case e.memoryLow.Load():
		return fsm.HeldByMemory, ErrMemoryLow
	}
	return fsm.NotHeld, nil
}

func (e *Engine) setShortageFlag(flag *atomic.Bool, on bool) {
	changed := flag.Swap(on) != on
	if l := e.leadership.Load(); l != nil && changed {
		l.nextDueChanged.Notify()
	}
}

// isDiskExhausted returns Tick.exhausted. Called with mu held.
func (l *leadership) isDiskExhausted() bool {
	return l.e.diskExhausted.Load() && l.e.diskLow.Load() && l.level >= feature.Shares
}

// shortageHeadroomBytes is how many bytes follow-ups, or steps and results, may add to a queue during a shortage, before the
// queues that produce them are held.
const shortageHeadroomBytes = 16 << 20

// nextTickTime returns the table time of the next Tick; 0: none. A Tick is also how the table learns that a shortage has
// begun or ended.
func (l *leadership) nextTickTime() int64 {
	if shortage, _ := l.e.shortage(); shortage != l.appliedShortage && l.level >= feature.Admission {
		return 1
	}
	if l.isDiskExhausted() != l.appliedDiskExhausted {
		return 1
	}
	return l.nextDue
}

// admit returns the command to propose in place of cmd, which is cmd itself except for a snooze.
func (l *leadership) admit(ctx context.Context, cmd *fsmpb.Command, d commandDemand) (*fsmpb.Command, error) {
	switch d.class {
	case upkeepWork:
		return cmd, nil
	case acceptedWork:
		l.admitReports(cmd.Token, cmd.GetComplete().GetItems(), cmd.GetFail().GetItems())
		return l.admitCheckpoint(cmd), nil
	case acceptedUpload:
		return cmd, l.admitUpload(cmd.GetOpenBlob())
	}
	if _, shortageErr := l.e.shortage(); shortageErr != nil && !l.isAwaited(cmp.Or(cmd.GetSignal(), cmd.GetSubmit().GetSignal())) {
		if duplicate, err := l.isDuplicateCall(ctx, cmd); !duplicate {
			return nil, cmp.Or(err, shortageErr)
		}
	}
	if limited := l.chargeRateLimit(cmd.Token, d.tasks, d.continuation); limited != nil {
		return nil, limited
	}
	return cmd, nil
}

// admitUpload checks a part of an upload that has to complete. open is nil for a later chunk. If the disk cannot take it,
// an attempt's open goes through the log all the same, marked, so that the wait does not use up its timeout (S51).
func (l *leadership) admitUpload(open *fsmpb.OpenBlob) error {
	if !l.e.diskLow.Load() {
		return nil
	}
	l.mu.Lock()
	hasShares, exhausted := l.level >= feature.Shares, l.isDiskExhausted()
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

// isDuplicateCall reports whether a command would only get the answer of an earlier try. That try may still be queued or
// in flight, so an empty command goes through the log behind it first.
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

// isAwaited reports whether a signal, which may be nil, lets a task continue and thus helps to free room.
func (l *leadership) isAwaited(s *fsmpb.Signal) bool {
	if s == nil {
		return false
	}
	l.e.state.mu.RLock()
	defer l.e.state.mu.RUnlock()
	return l.e.state.machine.IsAwaited(s)
}

// chargeRateLimit counts tasks of a token as tokenRateLimiter.reserve does. It returns nil if they are admitted.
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

// admitReports counts follow-ups, and takes the child tasks that have to wait out of suspensions.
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

// admitCheckpoint is admitReports for the waits that a running attempt starts, which come in a command of their own.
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

// admitChildTasks returns waits without the child tasks that have to wait, and why they do. A table below
// feature.Admission cannot defer a part of a message, so there a message is admitted whole if any child has room.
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
			admitted, deferral = slices.DeleteFunc(slices.Clone(admitted), isCall), &fsmpb.Deferral{Reason: uint32(fsm.HeldByTokenRate), Wait: int64(limited.Wait)}
		}
	}
	if deferral != nil { // a copy, because it can be the table's
		deferral = &fsmpb.Deferral{Reason: deferral.Reason, Queue: deferral.Queue, Bytes: deferral.Bytes, Wait: deferral.Wait, Calls: fsmpb.HashCalls(start) - fsmpb.HashCalls(admitted)}
	}
	return admitted, deferral, deferrable
}

// minSnoozeDelay is how often a workflow tries again below feature.Admission.
const minSnoozeDelay = 2 * fsm.Second

// snoozeFailure stands in for a deferral below feature.Admission: the attempt ends, and does not count as failed.
func snoozeFailure(task, fence, digest uint64, deferral *fsmpb.Deferral) *fsmpb.Failure {
	return &fsmpb.Failure{
		Task: task, Fence: fence, Digest: digest, Snooze: true, RetryAfter: max(deferral.Wait, minSnoozeDelay),
		Error: "its child tasks wait for room: " + fsm.HoldReason(deferral.Reason).String(),
	}
}
