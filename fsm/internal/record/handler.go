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

// HandlerState describes the handler that a suspended workflow has left behind on its worker. The
// worker may keep that handler in memory, so that the next attempt can resume it instead of
// replaying the history. The handler may also have had unfinished work when the task was suspended.
// Only the latest such handler is described. The rules are in fsm/task_kept.go.
type HandlerState struct {
	Fence, Session uint64 // the fencing token and session of the suspended attempt
	// Asked is the fencing token of the latest attempt whose worker has requested that the task be
	// woken, so that its suspended handler can continue.
	Asked uint64
	// Reserved means that the task is ready to wake, but waits for the worker that still has its
	// handler in memory. It stays suspended until Session has a free slot, or until Steps.WakeAt.
	Reserved bool
	// Lapses counts how many times in a row a worker has kept the suspended handler in memory
	// without any benefit.
	Lapses uint32
	// AdvisedFrom ends the backoff that follows a lapse. Attempts with a lower number are advised
	// not to keep their suspended handler in memory.
	AdvisedFrom uint32
	HandlerReports
}

// HandlerReports holds a worker's reports about a suspended handler. It requires feature level 6.
type HandlerReports struct {
	Reported bool // the task's latest suspension included a report about its handler
	// These fields each hold the fencing token of the latest attempt for which the worker has
	// reported a fact about the handler:
	//   - Dropped: the handler is no longer in memory.
	//   - Settled: the handler has no unfinished work outside steps.
	//   - CutOff: the handler was interrupted during such work.
	//
	// They are not booleans, because a report can arrive before the attempt's suspension.
	Dropped, Settled, CutOff uint64

	// ReplayAt is when the suspended task wakes for a replay, or 0 for never. This timer is
	// cancelled if the worker reports that the handler has no unfinished work.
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
		HandlerReports: HandlerReports{
			Reported: r.Reported, Dropped: r.Dropped, Settled: r.Settled, CutOff: r.CutOff, ReplayAt: r.ReplayAt, TimedOut: r.TimedOut,
			ReplayLimit: r.ReplayLimit,
		},
	}
}

// HandlerAttempt returns the attempt that Steps.Handler describes, if that is t's most recently
// ended attempt. Otherwise it returns nil.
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

// IsSecondRun reports whether the current attempt is a replay that has to redo unfinished work.
// That is the case if the previous handler is not resumed, although it had asked to continue, or
// although it was interrupted and its replay timer has fired.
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
// benefit. It applies only to workers of feature level 5, which send no reports about handlers.
// Both of these conditions must hold:
//   - No step has arrived between the suspension and the current attempt.
//   - The current attempt replays the history, or resumes a handler that has not asked to continue.
func (t *Task) WasKeptNeedlessly() bool {
	s := t.Steps()
	return !s.Handler.Reported && t.KeptAttempt() != nil && (t.ResumedFence() == 0 || s.Handler.Asked < s.Handler.Fence) &&
		!slices.ContainsFunc(s.AddedSince(s.Handler.Fence), func(d Step) bool { return d.Fence == 0 && d.LastFence < t.Fence })
}
