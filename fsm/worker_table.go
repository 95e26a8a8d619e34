package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// sessionTable holds the workers, their sessions, and the addresses of push workers.
type sessionTable struct {
	records ordered.Map[uint64, *sessionRecord] // by ID
	workers ordered.Map[string, *workerRecord]  // by name
	pushes  ordered.Map[string, *Push]          // by address; immutable
	lastID  uint64                              // the latest ID that was issued
	epoch   uint64                              // rises with each snapshot; a record from an earlier epoch is copied before a change

	// Indexes.
	states       map[uint64]*sessionState // by ID
	workerStates map[string]*workerState  // by name
	// lostFences maps each worker to the attempts that were lost with its session, but that it can
	// still complete.
	lostFences          map[string]*index.FenceList
	clearingForSoloTask ordered.Map[uint64, *sessionState] // the sessions that are emptied for a task that must run alone
	reservingResources  ordered.Map[uint64, *sessionState] // the sessions that keep resources free until a large task fits
	ending              ordered.Map[uint64, *sessionState] // the closed sessions that still hold tasks
	// reserved maps each session to the suspended workflows that wait to continue there, because
	// the session has kept their handlers in memory (task_kept.go).
	reserved map[uint64]*index.IDSet
}

func newSessionTable() sessionTable {
	return sessionTable{
		records:             ordered.NewMap[uint64, *sessionRecord](),
		workers:             ordered.NewMap[string, *workerRecord](),
		pushes:              ordered.NewMap[string, *Push](),
		epoch:               1,
		states:              make(map[uint64]*sessionState),
		workerStates:        make(map[string]*workerState),
		lostFences:          make(map[string]*index.FenceList),
		clearingForSoloTask: ordered.NewMap[uint64, *sessionState](),
		reservingResources:  ordered.NewMap[uint64, *sessionState](),
		ending:              ordered.NewMap[uint64, *sessionState](),
		reserved:            make(map[uint64]*index.IDSet),
	}
}

// hasWork reports whether ticks have to continue taking tasks from a closed session.
func (x *sessionTable) hasWork() bool { return x.ending.Len() > 0 }

// edit returns the session's writable record, after copying it if a snapshot shares it.
func (x *sessionTable) edit(s *sessionState) *sessionRecord {
	if s.rec.epoch != x.epoch {
		c := *s.rec
		c.epoch = x.epoch
		c.queueTurns = slices.Clone(c.queueTurns)
		s.rec = &c
		x.records.Set(c.ID, s.rec)
	}
	return s.rec
}

// all returns the sessions in the order of their IDs.
func (x *sessionTable) all() []*sessionState {
	var out []*sessionState
	x.records.Scan(func(id uint64, _ *sessionRecord) bool {
		out = append(out, x.states[id])
		return true
	})
	return out
}

// indexHeld updates the sessions' lists of the attempts that they hold.
func (x *sessionTable) indexHeld(old, t *Task) {
	wasHeld, isHeld := old.IsHeldBySession(), t.IsHeldBySession()
	if wasHeld == isHeld && old.Session == t.Session && old.Fence == t.Fence {
		return
	}
	if wasHeld {
		s := x.states[old.Session]
		s.held.Remove(old.Fence)
		s.releaseAmounts(old.Needs())
		if old.Solo {
			s.soloAttempts--
		}
		if old.Target() != nil {
			s.targets--
		}
	}
	if isHeld {
		s := x.states[t.Session]
		s.held.Add(t.Fence, t.ID)
		s.acquireAmounts(t.Needs())
		if t.Solo {
			s.soloAttempts++
		}
		if t.Target() != nil {
			s.targets++
		}
	}
}

// indexLost updates lostFences when t.Redeemable changes. That flag means that t's attempt was lost
// with its session, but that its worker can still complete it.
func (x *sessionTable) indexLost(old, t *Task) {
	if t.Redeemable {
		f := x.lostFences[t.Worker]
		if f == nil {
			f = new(index.FenceList)
			x.lostFences[t.Worker] = f
		}
		f.Add(t.Fence, t.ID)
		return
	}
	f := x.lostFences[old.Worker]
	f.Remove(old.Fence)
	if f.Len() == 0 {
		delete(x.lostFences, old.Worker)
	}
}

// indexReserved updates the index of the suspended workflows that wait to continue in a particular
// session, when t replaces old.
func (x *sessionTable) indexReserved(old, t *Task) {
	switch before, after := &old.Steps().Handler, &t.Steps().Handler; {
	case before.Reserved == after.Reserved:
	case after.Reserved:
		if x.reserved[after.Session] == nil {
			x.reserved[after.Session] = new(index.IDSet)
		}
		x.reserved[after.Session].Add(t.ID)
	default:
		ids := x.reserved[before.Session]
		ids.Remove(t.ID)
		if ids.Len() == 0 {
			delete(x.reserved, before.Session)
		}
	}
}

// findLostAttempt returns the task of the attempt with this fence, if the worker lost that attempt
// with its session and can still complete it.
func (x *sessionTable) findLostAttempt(worker string, fence uint64) (task uint64, ok bool) {
	f := x.lostFences[worker]
	if f == nil {
		return 0, false
	}
	return f.Get(fence)
}

// setClearingForSoloTask starts or stops the clearing of a session. A clearing session gets no tasks until it
// is empty, so that a task can run alone in it.
func (x *sessionTable) setClearingForSoloTask(s *sessionState, on bool) {
	if s.rec.Clearing == on {
		return
	}
	x.edit(s).Clearing = on
	if on {
		x.clearingForSoloTask.Set(s.rec.ID, s)
	} else {
		x.clearingForSoloTask.Delete(s.rec.ID)
	}
}

// isClearingForSoloTask reports whether a session that serves the queue is already being emptied,
// so that a task can run alone in it.
func (x *sessionTable) isClearingForSoloTask(q *queueState) bool {
	found := false
	x.clearingForSoloTask.Scan(func(_ uint64, s *sessionState) bool {
		for _, served := range s.rec.Queues {
			found = found || served.Queue == q.rec.name
		}
		return !found
	})
	return found
}

// isReservingResourcesFor reports whether a session that serves the queue already keeps resources free for a large task.
func (x *sessionTable) isReservingResourcesFor(q *queueState) bool {
	found := false
	x.reservingResources.Scan(func(_ uint64, s *sessionState) bool {
		found = slices.ContainsFunc(s.rec.Queues, func(served QueueWeight) bool { return served.Queue == q.rec.name })
		return !found
	})
	return found
}

// setCapabilities stores the kinds, programs and features that a session's worker supports, and
// clears the list of classes that it has rejected.
func (x *sessionTable) setCapabilities(s *sessionState, c *fsmpb.OpenSession) {
	rec := x.edit(s)
	rec.Kinds = sortedNames(c.GetKinds())
	rec.Programs = sortedNames(c.GetPrograms())
	rec.Refused = nil
	rec.Steps = c.GetSteps()
	rec.Blobs = c.GetBlobs()
	s.capabilities = newCapabilities(rec)
}

// rejectClass stops the assignment of a class of tasks to a session, until its process attaches
// again.
func (x *sessionTable) rejectClass(s *sessionState, class Class) {
	class.Steps = false
	class.Blobs = false
	if s.capabilities.Runs(class) {
		rec := x.edit(s)
		rec.Refused = record.AppendCopy(rec.Refused, class, MaxRefused)
		s.capabilities = newCapabilities(rec)
	}
}

// recordPushWorker stores which worker a leader found at an address.
func (x *sessionTable) recordPushWorker(s *sessionState) {
	if p, ok := x.pushes.Get(s.rec.Push); ok && p.Worker != s.rec.Worker {
		c := *p
		c.Worker = s.rec.Worker
		x.pushes.Set(c.Addr, &c)
	}
}

// evictCachedQueue removes a deleted queue from the caches of its sessions, because a later queue can have the same
// name.
func (x *sessionTable) evictCachedQueue(q *queueState) {
	x.records.Scan(func(id uint64, _ *sessionRecord) bool {
		if s := x.states[id]; slices.Contains(s.queues, q) {
			s.queues[slices.Index(s.queues, q)] = nil
		}
		return true
	})
}
