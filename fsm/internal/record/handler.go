package record

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// CheapReplaySteps is the number of steps below which a replay is cheaper than keeping the handler
// in memory.
const CheapReplaySteps = 20

// baseKeepAlive and keepAlivePerStep determine how long a suspended handler stays in memory.
// The duration grows with the history, so that a replay is short compared with the wait before it.
const (
	baseKeepAlive    = base.Second
	keepAlivePerStep = 5 * base.Millisecond
)

// HandlerState describes the latest handler of a task that stayed in its worker's memory during a
// suspension, or that may have had unfinished work. The rules are in fsm/task_kept.go.
type HandlerState struct {
	Fence, Session uint64 // the fencing token and session of the suspended attempt
	Asked          uint64 // the fencing token of the latest attempt whose handler has asked to be resumed
	Reserved       bool   // the task stays suspended until Session has a free slot, or until Steps.WakeAt
	Lapses         uint32 // how many consecutive handlers were kept without benefit
	AdvisedFrom    uint32 // the number of the first attempt that is advised to keep its handler again
	HandlerReports
}

// HandlerReports holds a worker's reports about a suspended handler. It requires feature level 6.
type HandlerReports struct {
	Reported bool // the task's latest suspension included a report about its handler
	// Dropped, Settled and CutOff are the fencing tokens of the latest attempts whose handlers,
	// respectively, are no longer in memory, had no unfinished work outside steps, and were
	// interrupted during such work. They are not booleans, because a report can arrive before the
	// suspension.
	Dropped, Settled, CutOff uint64

	ReplayAt    int64 // when the task is replayed unless the handler settles, or 0 for never
	ReplayLimit int64 // until this time, ReplayAt is renewed while the session exists
	TimedOut    bool  // ReplayAt has woken the task
}

// Apply records a report about the handler of the attempt with this fencing token. The report may
// be nil.
func (r *HandlerReports) Apply(fence uint64, report *fsmpb.HandlerReport) {
	if report.GetDropped() || report.GetCutOff() {
		r.Dropped = fence
	}
	if report.GetCutOff() {
		r.CutOff = fence
	}
	if report.GetSettled() {
		r.Settled = fence
		r.ReplayAt = 0
	}
}

func (s HandlerState) addToHash(h base.Hash) base.Hash {
	if s == (HandlerState{}) {
		return h
	}
	h = h.Pair(s.Fence, s.Session).Pair(s.Asked, base.Bit(s.Reserved)).Pair(uint64(s.Lapses), uint64(s.AdvisedFrom))
	if s.HandlerReports == (HandlerReports{}) {
		return h
	}
	return h.Pair(s.Dropped, s.Settled).Pair(s.CutOff, uint64(s.ReplayAt)).
		Pair(base.Bit(s.Reported), base.Bit(s.TimedOut)).Word(uint64(s.ReplayLimit))
}

func (s HandlerState) toProto() *fsmpb.KeptRecord {
	if s == (HandlerState{}) {
		return nil
	}
	return &fsmpb.KeptRecord{
		Fence: s.Fence, Session: s.Session, Asked: s.Asked, Reserved: s.Reserved, Lapses: s.Lapses, AdvisedFrom: s.AdvisedFrom,
		Reported: s.Reported, Dropped: s.Dropped, Settled: s.Settled, CutOff: s.CutOff, ReplayAt: s.ReplayAt, TimedOut: s.TimedOut,
		ReplayLimit: s.ReplayLimit,
	}
}

func handlerFromProto(r *fsmpb.KeptRecord) HandlerState {
	if r == nil {
		return HandlerState{}
	}
	return HandlerState{
		Fence: r.Fence, Session: r.Session, Asked: r.Asked, Reserved: r.Reserved, Lapses: r.Lapses, AdvisedFrom: r.AdvisedFrom,
		HandlerReports: HandlerReports{
			Reported: r.Reported, Dropped: r.Dropped, Settled: r.Settled, CutOff: r.CutOff, ReplayAt: r.ReplayAt, TimedOut: r.TimedOut,
			ReplayLimit: r.ReplayLimit,
		},
	}
}

// HandlerAttempt returns t's last ended attempt if the HandlerState describes that attempt's handler, and otherwise
// nil.
func (t *Task) HandlerAttempt() *EndedAttempt {
	if n := len(t.Ended); n > 0 && t.Ended[n-1].Fence == t.Steps().Handler.Fence {
		return &t.Ended[n-1]
	}
	return nil
}

// KeptAttempt returns the ended attempt whose handler is still in its worker's memory, or nil if
// there is none.
func (t *Task) KeptAttempt() *EndedAttempt {
	if e := t.HandlerAttempt(); e != nil && e.Fence != t.Steps().Handler.Dropped {
		return e
	}
	return nil
}

// ResumedFence returns the fencing token of the attempt whose kept handler the current attempt
// resumes. It returns 0 if the current attempt replays the history instead.
func (t *Task) ResumedFence() uint64 {
	if e := t.KeptAttempt(); e != nil && e.Worker == t.Worker && e.Boot == t.Boot {
		return e.Fence
	}
	return 0
}

// IsSecondRun reports whether the current attempt replays a handler that is known to have had
// unfinished work.
func (t *Task) IsSecondRun() bool {
	handler := &t.Steps().Handler
	return handler.Reported && t.ResumedFence() == 0 &&
		(handler.Asked == handler.Fence || (handler.TimedOut && handler.CutOff == handler.Fence))
}

// KeepAdvice returns how long the current attempt should keep its handler in memory when it is
// suspended, and whether it may keep the handler at all. A task that requests resources may not,
// because a kept handler would continue to use them.
func (t *Task) KeepAdvice() (keep int64, allowed bool) {
	switch s := t.Steps(); {
	case len(t.Needs()) > 0 || t.WasKeptNeedlessly():
		return 0, false
	case len(s.Done) < CheapReplaySteps || t.Attempts < s.Handler.AdvisedFrom:
		return 0, true
	default:
		return baseKeepAlive + keepAlivePerStep*int64(len(s.Done)), true
	}
}

// WasKeptNeedlessly reports whether a worker of feature level 5 has kept t's handler without
// benefit. That is the case if no step arrived between the suspension and the current attempt, and
// that attempt either replays the history, or resumes a handler that has not asked to be resumed.
func (t *Task) WasKeptNeedlessly() bool {
	s := t.Steps()
	return !s.Handler.Reported && t.KeptAttempt() != nil && (t.ResumedFence() == 0 || s.Handler.Asked < s.Handler.Fence) &&
		!slices.ContainsFunc(s.AddedSince(s.Handler.Fence), func(d Step) bool { return d.Fence == 0 && d.LastFence < t.Fence })
}
