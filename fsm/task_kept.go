package fsm

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/index"
)

// A worker may keep the handler of a parked task alive, so that the next attempt needs no replay. The task is parked
// like any other, so it takes no slot, and its history has the same order. When it should wake, it
// stays parked for a moment, reserved for the session of that worker. The session's next Assign wakes it, and then
// chooses among all ready tasks as usual (S45).
//
// A handler may also have a branch that has not reached its next step. task_kept_reports.go makes sure that this
// branch runs, and task_kept_level5.go does so for workers that send no reports.

const (
	// cheapReplay is the number of steps below which keeping a handler does not pay.
	cheapReplay = 20
	// The keep time grows with the history, so that a replay after a lapse takes a small part of the wait before it.
	keepBase, keepPerStep = Second, 5 * Millisecond
	// A task waits for a busy worker for several times as long as a replay elsewhere would take.
	reserveBase, reservePerStep = 100 * Millisecond, Millisecond / 2
	// maxLapses bounds the backoff after lapses at 64 attempts.
	maxLapses = 7
)

// keptHandler is the latest handler of a task that was suspended while it was alive, or had unfinished work.
type keptHandler struct {
	fence, session uint64 // of the attempt that was suspended
	asked          uint64 // the latest attempt whose handler has asked to be resumed
	reserved       bool   // the task is parked until that session has a free slot, or until WakeAt
	lapses         uint32 // how many handlers in a row were kept in vain
	advisedFrom    uint32 // the number of the first attempt that should keep its handler again
	handlerReports
}

func (k keptHandler) addTo(h base.Hash) base.Hash {
	if k == (keptHandler{}) {
		return h
	}
	h = h.Pair(k.fence, k.session).Pair(k.asked, base.Bit(k.reserved)).Pair(uint64(k.lapses), uint64(k.advisedFrom))
	if k.handlerReports == (handlerReports{}) {
		return h
	}
	return h.Pair(k.dropped, k.settled).Pair(k.cutOff, uint64(k.replayAt)).Pair(base.Bit(k.reported), base.Bit(k.timedOut)).Word(uint64(k.replayLimit))
}

func (k keptHandler) record() *fsmpb.KeptRecord {
	if k == (keptHandler{}) {
		return nil
	}
	return &fsmpb.KeptRecord{
		Fence: k.fence, Session: k.session, Asked: k.asked, Reserved: k.reserved, Lapses: k.lapses, AdvisedFrom: k.advisedFrom,
		Reported: k.reported, Dropped: k.dropped, Settled: k.settled, CutOff: k.cutOff, ReplayAt: k.replayAt, TimedOut: k.timedOut,
		ReplayLimit: k.replayLimit,
	}
}

func keptHandlerOf(r *fsmpb.KeptRecord) keptHandler {
	if r == nil {
		return keptHandler{}
	}
	return keptHandler{
		fence: r.Fence, session: r.Session, asked: r.Asked, reserved: r.Reserved, lapses: r.Lapses, advisedFrom: r.AdvisedFrom,
		handlerReports: handlerReports{
			reported: r.Reported, dropped: r.Dropped, settled: r.Settled, cutOff: r.CutOff, replayAt: r.ReplayAt, timedOut: r.TimedOut,
			replayLimit: r.ReplayLimit,
		},
	}
}

// backOff advises against keeping handlers for some attempts from this one on, and each time for twice as many. The
// handler may hold a lock or a connection that its child task is waiting for.
func (k *keptHandler) backOff(attempt uint32) {
	k.lapses = min(k.lapses+1, maxLapses)
	k.advisedFrom = attempt + 1<<(k.lapses-1)
}

// handlerAttempt returns t's last ended attempt if the keptHandler belongs to it, and otherwise nil.
func (t *Task) handlerAttempt() *EndedAttempt {
	if n := len(t.Ended); n > 0 && t.Ended[n-1].Fence == t.Steps().handler.fence {
		return &t.Ended[n-1]
	}
	return nil
}

// keeper is handlerAttempt, or nil if the handler has been dropped.
func (t *Task) keeper() *EndedAttempt {
	if e := t.handlerAttempt(); e != nil && e.Fence != t.Steps().handler.dropped {
		return e
	}
	return nil
}

// Resumes returns the fence of the attempt whose handler the present attempt continues; 0: it replays.
func (t *Task) Resumes() uint64 {
	if e := t.keeper(); e != nil && e.Worker == t.Worker && e.Boot == t.Boot {
		return e.Fence
	}
	return 0
}

// KeepAdvice returns for how long the present attempt should keep its handler when it is suspended, and whether it may.
// A kept handler would go on using the resources that its task needs.
func (t *Task) KeepAdvice() (keep int64, allowed bool) {
	switch s := t.Steps(); {
	case len(t.needs()) > 0 || t.keepLapsed():
		return 0, false
	case len(s.Done) < cheapReplay || t.Attempts < s.handler.advisedFrom:
		return 0, true
	default:
		return keepBase + keepPerStep*int64(len(s.Done)), true
	}
}

// suspendHandler notes in s what becomes of the handler of the attempt old, and reports whether that has already asked
// to be resumed.
func (m *Machine) suspendHandler(old *Task, s *Steps, c *fsmpb.Suspend) (asked bool) {
	k := &s.handler
	if old.keepLapsed() {
		k.backOff(old.Attempts)
	} else if old.keeper() != nil {
		k.lapses = 0
	}
	k.reported = c.GetHandler() != nil
	k.timedOut = false
	switch {
	case k.reported:
		m.awaitReports(k, old.Fence, c.GetHandler())
	case c.GetKeep() > 0:
		m.wakeAfterKeep(s, c.GetKeep())
	default:
		return false
	}
	k.fence, k.session = old.Fence, old.Session
	return k.asked == old.Fence
}

// reserve reports whether t, a copy with steps of its own that should wake, stays parked for its kept handler. The
// handler runs either way, so it needs no other replay.
func (m *Machine) reserve(t *Task) bool {
	s := t.Steps()
	if s.handler.reserved {
		return s.WakeAt > m.now && t.keeper() != nil
	}
	s.handler.replayAt = 0
	session := m.sessionStates[s.handler.session]
	if t.keeper() == nil || session == nil || session.rec.Draining || session.drained {
		return false
	}
	s.handler.reserved, s.WakeAt = true, base.AddTime(m.now, reserveBase+reservePerStep*int64(len(s.Done)))
	m.emit(Event{Kind: SessionAwaited, Session: s.handler.session})
	return true
}

// wakeOrReserve stores t, a copy of a parked task with steps of its own, whose handler has to run.
func (m *Machine) wakeOrReserve(q *queueState, old, t *Task) {
	if m.reserve(t) {
		m.put(q, old, t)
	} else {
		m.wake(q, old, t)
	}
}

// Reserved returns how many reserved tasks an Assign for this session could wake now.
func (m *Machine) Reserved(session uint64) int {
	if ids := m.reserved[session]; ids != nil && m.sessionStates[session] != nil {
		return min(ids.Len(), m.sessionStates[session].freeSlots())
	}
	return 0
}

// wakeReserved wakes at most n of the tasks that are reserved for a session, the oldest first.
func (m *Machine) wakeReserved(session uint64, n int) {
	for ; n > 0 && m.budget > 0 && m.reserved[session] != nil; n-- {
		id, _ := m.reserved[session].First()
		old, _ := m.tasks.Get(id)
		m.wake(m.queueStates[old.Queue], old, new(*old))
	}
}

func (m *Machine) indexReserved(old, t *Task) {
	switch was, is := &old.Steps().handler, &t.Steps().handler; {
	case was.reserved == is.reserved:
	case is.reserved:
		if m.reserved[is.session] == nil {
			m.reserved[is.session] = new(index.IDSet)
		}
		m.reserved[is.session].Add(t.ID)
	default:
		ids := m.reserved[was.session]
		if ids.Remove(t.ID); ids.Len() == 0 {
			delete(m.reserved, was.session)
		}
	}
}
