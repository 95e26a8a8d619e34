package record

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// CheapReplaySteps is the number of steps below which a replay is cheaper than keeping the handler
// in memory.
const CheapReplaySteps = 20

// baseKeepAlive and keepAlivePerStep determine how long a worker keeps a suspended workflow's
// handler in memory: a base time, plus a time for each recorded step. A handler with a longer
// history stays longer. It is therefore replayed only after a wait that is much longer than the
// replay.
const (
	baseKeepAlive    = base.Second
	keepAlivePerStep = 5 * base.Millisecond
)

// HandlerState describes a workflow's handler after the workflow was suspended. The worker may keep
// that handler in memory, so that the next attempt can resume it instead of replaying the history.
// The handler may also have had unfinished work at the time of the suspension.
//
// HandlerState describes only the latest suspended handler. The rules are in fsm/task_kept.go.
type HandlerState struct {
	Fence, Session uint64 // the fencing token and session of the suspended attempt
	// Asked is the fencing token of the latest attempt whose worker has requested that the task be
	// woken, so that its suspended handler can continue.
	Asked uint64
	// Reserved means that the task should wake, but stays suspended so that it can resume on the
	// worker that still has its handler in memory. The reservation ends when that worker's session
	// has a free slot, or at the time Steps.WakeAt.
	Reserved bool
	// Lapses counts the consecutive suspensions in which a worker kept the handler in memory
	// without any benefit.
	Lapses uint32
	// AdvisedFrom is the number of the first attempt whose worker is again advised to keep the
	// suspended handler in memory. It is set to a later attempt each time that a handler was kept
	// without any benefit.
	AdvisedFrom uint32
	HandlerReports
}

// HandlerReports holds a worker's reports about a suspended handler. It requires feature level 6.
type HandlerReports struct {
	Reported bool // the task's latest suspension included a report about its handler
	// Dropped, Settled and CutOff each record one fact that a worker can report about a suspended
	// handler:
	//   - Dropped: the handler is no longer in memory.
	//   - Settled: the handler has no unfinished work outside its steps.
	//   - CutOff: the handler was interrupted during work outside its steps.
	//
	// Each field holds the fencing token of the latest attempt for which its fact was reported. A
	// boolean would not be enough, because a report can arrive before the attempt's suspension
	// does.
	Dropped, Settled, CutOff uint64

	// ReplayAt is when the suspended task wakes so that a replay can finish the work that its
	// handler had not finished. It is 0 if no such replay is planned, and is reset to 0 when the
	// worker reports that the handler has no unfinished work.
	ReplayAt int64
	// ReplayLimit is the latest time to which ReplayAt can be postponed. Until then, ReplayAt is
	// postponed each time that it is reached while the worker's session still exists.
	ReplayLimit int64
	TimedOut    bool // the task was woken because the timer ReplayAt fired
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

func handlerStateFromProto(r *fsmpb.KeptRecord) HandlerState {
	if r == nil {
		return HandlerState{}
	}
	return HandlerState{
		Fence: r.Fence, Session: r.Session, Asked: r.Asked, Reserved: r.Reserved, Lapses: r.Lapses, AdvisedFrom: r.AdvisedFrom,
		Reported: r.Reported, Dropped: r.Dropped, Settled: r.Settled, CutOff: r.CutOff, ReplayAt: r.ReplayAt, TimedOut: r.TimedOut,
		ReplayLimit: r.ReplayLimit,
	}
}

// HandlerAttempt returns t's most recently ended attempt, if t.Steps().Handler describes the
// suspended handler of that attempt. Otherwise it returns nil.
func (t *Task) HandlerAttempt() *EndedAttempt {
	if n := len(t.Ended); n > 0 && t.Ended[n-1].Fence == t.Steps().Handler.Fence {
		return &t.Ended[n-1]
	}
	return nil
}

// KeptAttempt returns the attempt that ended when t was suspended, if its worker still keeps the
// handler in memory to resume it later. Otherwise it returns nil.
func (t *Task) KeptAttempt() *EndedAttempt {
	if e := t.HandlerAttempt(); e != nil && e.Fence != t.Steps().Handler.Dropped {
		return e
	}
	return nil
}

// ResumedFence tells whether the current attempt resumes a suspended handler that its worker has
// kept in memory. If so, it returns the fencing token of the attempt that was suspended. It returns
// 0 if the current attempt replays the history instead.
func (t *Task) ResumedFence() uint64 {
	if e := t.KeptAttempt(); e != nil && e.Worker == t.Worker && e.Boot == t.Boot {
		return e.Fence
	}
	return 0
}

// IsSecondRun reports whether the current attempt is a replay that has to redo unfinished work of
// the previous, suspended handler. That is the case if the attempt does not resume that handler,
// and one of these conditions holds:
//   - The handler had asked to continue.
//   - The handler was interrupted during its work, and the timer ReplayAt has fired.
func (t *Task) IsSecondRun() bool {
	handler := &t.Steps().Handler
	return handler.Reported && t.ResumedFence() == 0 &&
		(handler.Asked == handler.Fence || (handler.TimedOut && handler.CutOff == handler.Fence))
}

// KeepAdvice advises the worker of the current attempt on keeping the handler in memory if the task
// is suspended, which saves a replay. It returns how long to keep the handler, and whether keeping
// it is allowed at all. It is not allowed for a task that requests resources, because the handler
// would continue to use them.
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

// WasKeptNeedlessly reports whether a worker has kept t's suspended handler in memory without any
// benefit. That is the case if both of these conditions hold:
//   - Nothing that the handler could wait for, such as a signal or a child task's result, has
//     arrived between the suspension and the current attempt.
//   - The current attempt replays the history, or resumes a handler that has not asked to continue.
//
// The result can be true only for a worker of feature level 5, which sends no reports about its
// handlers.
func (t *Task) WasKeptNeedlessly() bool {
	s := t.Steps()
	return !s.Handler.Reported && t.KeptAttempt() != nil && (t.ResumedFence() == 0 || s.Handler.Asked < s.Handler.Fence) &&
		!slices.ContainsFunc(s.AddedSince(s.Handler.Fence), func(d Step) bool { return d.Fence == 0 && d.LastFence < t.Fence })
}
