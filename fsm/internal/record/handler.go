package record

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// CheapReplay is the number of steps below which keeping a handler does not pay.
const CheapReplay = 20

// The keep time grows with the history, so that a replay after a lapse takes a small part of the wait before it.
const keepBase, keepPerStep = base.Second, 5 * base.Millisecond

// HandlerState describes the latest handler of a task that stayed in its worker's memory during a suspension, or may
// have had unfinished work. fsm/task_kept.go has the rules.
type HandlerState struct {
	Fence, Session uint64 // of the attempt that was suspended
	Asked          uint64 // the latest attempt whose handler has asked to be resumed
	Reserved       bool   // the task is parked until that session has a free slot, or until WakeAt
	Lapses         uint32 // how many handlers in a row were kept in vain
	AdvisedFrom    uint32 // the number of the first attempt that should keep its handler again
	HandlerReports
}

// HandlerReports is what a worker has reported about a suspended handler, from level 6 on.
type HandlerReports struct {
	Reported bool // the task's latest suspension has described its handler
	// The latest attempts with these reports. They are fences, because a report can overtake the suspension.
	Dropped, Settled, CutOff uint64

	ReplayAt    int64 // when the task is replayed unless the handler settles; 0: never
	ReplayLimit int64 // until then the timer is renewed while the session exists
	TimedOut    bool  // ReplayAt has woken the task
}

// Apply records a report, which may be nil, about the handler of the attempt with this fence.
func (r *HandlerReports) Apply(fence uint64, c *fsmpb.HandlerReport) {
	if c.GetDropped() || c.GetCutOff() {
		r.Dropped = fence
	}
	if c.GetCutOff() {
		r.CutOff = fence
	}
	if c.GetSettled() {
		r.Settled = fence
		r.ReplayAt = 0
	}
}

func (k HandlerState) addToHash(h base.Hash) base.Hash {
	if k == (HandlerState{}) {
		return h
	}
	h = h.Pair(k.Fence, k.Session).Pair(k.Asked, base.Bit(k.Reserved)).Pair(uint64(k.Lapses), uint64(k.AdvisedFrom))
	if k.HandlerReports == (HandlerReports{}) {
		return h
	}
	return h.Pair(k.Dropped, k.Settled).Pair(k.CutOff, uint64(k.ReplayAt)).Pair(base.Bit(k.Reported), base.Bit(k.TimedOut)).Word(uint64(k.ReplayLimit))
}

func (k HandlerState) toProto() *fsmpb.KeptRecord {
	if k == (HandlerState{}) {
		return nil
	}
	return &fsmpb.KeptRecord{
		Fence: k.Fence, Session: k.Session, Asked: k.Asked, Reserved: k.Reserved, Lapses: k.Lapses, AdvisedFrom: k.AdvisedFrom,
		Reported: k.Reported, Dropped: k.Dropped, Settled: k.Settled, CutOff: k.CutOff, ReplayAt: k.ReplayAt, TimedOut: k.TimedOut,
		ReplayLimit: k.ReplayLimit,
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

// KeptAttempt returns the ended attempt whose handler is still in its worker's memory, or nil.
func (t *Task) KeptAttempt() *EndedAttempt {
	if e := t.HandlerAttempt(); e != nil && e.Fence != t.Steps().Handler.Dropped {
		return e
	}
	return nil
}

// Resumes returns the fence of the attempt whose handler the present attempt continues; 0: it replays.
func (t *Task) Resumes() uint64 {
	if e := t.KeptAttempt(); e != nil && e.Worker == t.Worker && e.Boot == t.Boot {
		return e.Fence
	}
	return 0
}

// IsSecondRun reports whether the present attempt replays a handler that is known to have had more to do.
func (t *Task) IsSecondRun() bool {
	k := &t.Steps().Handler
	return k.Reported && t.Resumes() == 0 && (k.Asked == k.Fence || (k.TimedOut && k.CutOff == k.Fence))
}

// KeepAdvice returns for how long the present attempt should keep its handler when it is suspended, and whether it may.
// A kept handler would go on using the resources that its task needs.
func (t *Task) KeepAdvice() (keep int64, allowed bool) {
	switch s := t.Steps(); {
	case len(t.Needs()) > 0 || t.KeepLapsed():
		return 0, false
	case len(s.Done) < CheapReplay || t.Attempts < s.Handler.AdvisedFrom:
		return 0, true
	default:
		return keepBase + keepPerStep*int64(len(s.Done)), true
	}
}

// KeepLapsed reports whether a worker of level 5 has kept t's handler in vain: the current attempt replays it, or
// continues it without any news.
func (t *Task) KeepLapsed() bool {
	s := t.Steps()
	return !s.Handler.Reported && t.KeptAttempt() != nil && (t.Resumes() == 0 || s.Handler.Asked < s.Handler.Fence) &&
		!slices.ContainsFunc(s.AddedSince(s.Handler.Fence), func(d Step) bool { return d.Fence == 0 && d.LastFence < t.Fence })
}
