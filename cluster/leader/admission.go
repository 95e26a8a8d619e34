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

// admission checks what only the leader knows, before a command enters the log: its disk, its memory and the rate
// limits of tokens (S35). The state machine checks the limits of queues.
type admission struct {
	rates          rates
	tokens         atomic.Pointer[fsm.Tokens] // of the table, for use without its lock
	tableShortage  fsm.HoldReason             // guarded by leadership.mu
	tableExhausted bool                       // the same
}

// observe copies what admission needs of the table.
func (a *admission) observe(m *fsm.Machine) {
	a.tokens.Store(m.Tokens())
	a.tableShortage = m.Shortage()
	a.tableExhausted = m.DiskExhausted()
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

func (e *Engine) setShort(of *atomic.Bool, on bool) {
	changed := of.Swap(on) != on
	if l := e.leadership.Load(); l != nil && changed {
		l.nextDueChanged.Notify()
	}
}

// exhausted returns Tick.exhausted. Called with mu held.
func (l *leadership) exhausted() bool {
	return l.e.diskExhausted.Load() && l.e.diskLow.Load() && l.level >= feature.Shares
}

// shortageHeadroom is how many bytes follow-ups, or steps and results, may add to a queue during a shortage, before the
// queues that produce them are held.
const shortageHeadroom = 16 << 20

// tickAt returns the table time of the next Tick; 0: none. A Tick is also how the table learns that a shortage has
// begun or ended.
func (l *leadership) tickAt() int64 {
	if short, _ := l.e.shortage(); short != l.tableShortage && l.level >= feature.Admission {
		return 1
	}
	if l.exhausted() != l.tableExhausted {
		return 1
	}
	return l.nextDue
}

// admit returns the command to propose in place of cmd, which is cmd itself except for a snooze.
func (l *leadership) admit(ctx context.Context, cmd *fsmpb.Command, d demand) (*fsmpb.Command, error) {
	switch d.class {
	case upkeep:
		return cmd, nil
	case acceptedWork:
		l.admitReports(cmd.Token, cmd.GetComplete().GetItems(), cmd.GetFail().GetItems())
		return l.admitCheckpoint(cmd), nil
	case acceptedUpload:
		return cmd, l.admitUpload(cmd.GetOpenBlob())
	}
	if _, short := l.e.shortage(); short != nil && !l.isAwaited(cmp.Or(cmd.GetSignal(), cmd.GetSubmit().GetSignal())) {
		if repeats, err := l.repeatsCall(ctx, cmd); !repeats {
			return nil, cmp.Or(err, short)
		}
	}
	if limited := l.takeRate(cmd.Token, d.tasks, d.begun); limited != nil {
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
	paced, exhausted := l.level >= feature.Shares, l.exhausted()
	l.mu.Unlock()
	if !paced || (exhausted && open == nil) {
		return ErrDiskLow
	}
	if exhausted {
		open.NoDisk = true
		open.First = nil
	}
	return nil
}

// repeatsCall reports whether a command would only get the answer of an earlier try. That try may still be queued or
// in flight, so an empty command goes through the log behind it first.
func (l *leadership) repeatsCall(ctx context.Context, cmd *fsmpb.Command) (bool, error) {
	if !cmd.GetCall().GetRepeat() {
		return false, nil
	}
	barrier := &fsmpb.Command{Principal: l.principal, Kind: &fsmpb.Command_Cancel{Cancel: new(fsmpb.Cancel)}}
	if _, _, err := l.commit(ctx, barrier, onApply{}); err != nil {
		return false, err
	}
	l.e.table.mu.RLock()
	defer l.e.table.mu.RUnlock()
	return !l.e.table.machine.IsNewCall(cmd), nil
}

// isAwaited reports whether a signal, which may be nil, lets a task continue and thus helps to free room.
func (l *leadership) isAwaited(s *fsmpb.Signal) bool {
	if s == nil {
		return false
	}
	l.e.table.mu.RLock()
	defer l.e.table.mu.RUnlock()
	return l.e.table.machine.IsAwaited(s)
}

// takeRate counts tasks of a token as rates.take does. It returns nil if they are admitted.
func (l *leadership) takeRate(token uint64, n int, begun bool) *RateLimitError {
	if token == 0 {
		return nil
	}
	t := l.tokens.Load().Numbered(token)
	if wait := l.rates.take(t, n, begun, time.Now()); wait > 0 {
		return &RateLimitError{t, wait}
	}
	return nil
}

// admitReports counts follow-ups, and takes the child tasks that have to wait out of suspensions.
func (l *leadership) admitReports(token uint64, done []*fsmpb.Completion, failed []*fsmpb.Failure) {
	for _, c := range done {
		if len(c.FollowUp) > 0 {
			l.takeRate(token, withCallbacks(c.FollowUp), true)
		}
	}
	for i, f := range failed {
		start := f.GetSuspend().GetStart()
		if f.Park != nil {
			start = []*fsmpb.Park{f.Park}
		}
		switch kept, why, deferrable := l.admitCalls(token, f.Task, f.Fence, start); {
		case why == nil:
		case deferrable:
			f.Park, f.Suspend = nil, &fsmpb.Suspend{Start: kept, Cancel: f.GetSuspend().GetCancel(), Keep: f.GetSuspend().GetKeep(), Handler: f.GetSuspend().GetHandler(), Deferral: why}
		default:
			failed[i] = snooze(f.Task, f.Fence, f.Digest, why)
		}
	}
}

// admitCheckpoint is admitReports for the waits that a running attempt starts, which come in a command of their own.
func (l *leadership) admitCheckpoint(cmd *fsmpb.Command) *fsmpb.Command {
	c := cmd.GetCheckpoint()
	for _, s := range c.GetItems() {
		switch kept, why, deferrable := l.admitCalls(cmd.Token, s.Task, s.Fence, s.Start); {
		case why == nil:
		case deferrable:
			s.Start, s.Deferral = kept, why
		default:
			fail := &fsmpb.Fail{Worker: c.Worker, Boot: c.Boot, Items: []*fsmpb.Failure{snooze(s.Task, s.Fence, 0, why)}}
			return &fsmpb.Command{Principal: cmd.Principal, Token: cmd.Token, Kind: &fsmpb.Command_Fail{Fail: fail}}
		}
	}
	return cmd
}

// admitCalls returns waits without the child tasks that have to wait, and why they do. A table below
// feature.Admission cannot defer a part of a message, so there a message is admitted whole if any child has room.
func (l *leadership) admitCalls(token, task, fence uint64, start []*fsmpb.Park) (kept []*fsmpb.Park, why *fsmpb.Deferral, deferrable bool) {
	isCall := func(p *fsmpb.Park) bool { return p.Call != nil }
	if !slices.ContainsFunc(start, isCall) {
		return start, nil, false
	}
	short, _ := l.e.shortage()
	l.e.table.mu.RLock()
	defer l.e.table.mu.RUnlock()
	kept, why = l.e.table.machine.AdmissibleWaits(task, fence, start, short)
	deferrable = l.e.table.machine.FeatureLevel() >= feature.Admission
	if slices.ContainsFunc(kept, isCall) {
		if !deferrable {
			kept, why = start, nil
		}
		if limited := l.takeRate(token, withCallbacks(fsmpb.ChildSpecs(kept)), false); limited != nil {
			kept, why = slices.DeleteFunc(slices.Clone(kept), isCall), &fsmpb.Deferral{Reason: uint32(fsm.HeldByTokenRate), Wait: int64(limited.Wait)}
		}
	}
	if why != nil { // a copy, because it can be the table's
		why = &fsmpb.Deferral{Reason: why.Reason, Queue: why.Queue, Bytes: why.Bytes, Wait: why.Wait, Calls: fsmpb.HashCalls(start) - fsmpb.HashCalls(kept)}
	}
	return kept, why, deferrable
}

// snoozeFor is how often a workflow tries again below feature.Admission.
const snoozeFor = 2 * fsm.Second

// snooze stands in for a deferral below feature.Admission: the attempt ends, and does not count as failed.
func snooze(task, fence, digest uint64, why *fsmpb.Deferral) *fsmpb.Failure {
	return &fsmpb.Failure{
		Task: task, Fence: fence, Digest: digest, Snooze: true, RetryAfter: max(why.Wait, snoozeFor),
		Error: "its child tasks wait for room: " + fsm.HoldReason(why.Reason).String(),
	}
}
