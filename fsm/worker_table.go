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
	records       ordered.Map[uint64, *sessionRecord] // by ID
	workerRecords ordered.Map[string, *workerRecord]  // by name
	// pushAddresses holds the addresses at which the leader dials workers. The values are
	// immutable.
	pushAddresses ordered.Map[string, *Push]
	lastID        uint64 // the latest ID that was issued
	snapshotEpoch uint64 // rises with each snapshot; a record from an earlier epoch is copied before a change

	// The remaining fields are indexes, which snapshots omit.
	statesByID   map[uint64]*sessionState
	workerStates map[string]*workerState // by name
	// lostAttemptsByWorker maps each worker to the attempts that were lost with its session, but that it can
	// still complete.
	lostAttemptsByWorker        map[string]*index.FenceList
	sessionsClearingForSoloTask ordered.Map[uint64, *sessionState] // the sessions that are emptied for a task that must run alone
	sessionsReservingResources  ordered.Map[uint64, *sessionState] // the sessions that keep resources free until a large task fits
	closedSessionsWithTasks     ordered.Map[uint64, *sessionState] // the closed sessions that still hold tasks
	// waitingWorkflowIDsBySession maps each session to the suspended workflows that wait to
	// continue there, because the session has kept their handlers in memory (task_kept.go).
	waitingWorkflowIDsBySession map[uint64]*index.IDSet
}

func newSessionTable() sessionTable {
	return sessionTable{
		records:                     ordered.NewMap[uint64, *sessionRecord](),
		workerRecords:               ordered.NewMap[string, *workerRecord](),
		pushAddresses:               ordered.NewMap[string, *Push](),
		snapshotEpoch:               1,
		statesByID:                  make(map[uint64]*sessionState),
		workerStates:                make(map[string]*workerState),
		lostAttemptsByWorker:        make(map[string]*index.FenceList),
		sessionsClearingForSoloTask: ordered.NewMap[uint64, *sessionState](),
		sessionsReservingResources:  ordered.NewMap[uint64, *sessionState](),
		closedSessionsWithTasks:     ordered.NewMap[uint64, *sessionState](),
		waitingWorkflowIDsBySession: make(map[uint64]*index.IDSet),
	}
}

// hasWork reports whether a closed session still has tasks, which later log entries have to return
// to their queues.
func (x *sessionTable) hasWork() bool { return x.closedSessionsWithTasks.Len() > 0 }

// edit returns the session's writable record, after copying it if a snapshot shares it.
func (x *sessionTable) edit(s *sessionState) *sessionRecord {
	if s.rec.snapshotEpoch != x.snapshotEpoch {
		c := *s.rec
		c.snapshotEpoch = x.snapshotEpoch
		c.queueVirtualTimes = slices.Clone(c.queueVirtualTimes)
		s.rec = &c
		x.records.Set(c.ID, s.rec)
	}
	return s.rec
}

// all returns the sessions in the order of their IDs.
func (x *sessionTable) all() []*sessionState {
	var out []*sessionState
	x.records.Scan(func(id uint64, _ *sessionRecord) bool {
		out = append(out, x.statesByID[id])
		return true
	})
	return out
}

// indexRunningAttempt updates a session's list of running attempts, and its use of resources, when
// t replaces old. It has an effect only if an attempt has started or finished.
func (x *sessionTable) indexRunningAttempt(old, t *Task) {
	wasHeld, isHeld := old.IsHeldBySession(), t.IsHeldBySession()
	if wasHeld == isHeld && old.Session == t.Session && old.Fence == t.Fence {
		return
	}
	if wasHeld {
		s := x.statesByID[old.Session]
		s.taskIDByFence.Remove(old.Fence)
		s.releaseResources(old.Needs())
		s.addFreeQueueSlots(old, 1)
		if old.Solo {
			s.exclusiveAttemptCount--
		}
		if old.Target() != nil {
			s.broadcastTaskCount--
		}
	}
	if isHeld {
		s := x.statesByID[t.Session]
		s.taskIDByFence.Add(t.Fence, t.ID)
		s.acquireResources(t.Needs())
		s.addFreeQueueSlots(t, -1)
		if t.Solo {
			s.exclusiveAttemptCount++
		}
		if t.Target() != nil {
			s.broadcastTaskCount++
		}
	}
}

// indexLostAttempt updates lostAttemptsByWorker when t.Redeemable changes. That flag means that t's attempt was lost
// with its session, but that its worker can still complete it.
func (x *sessionTable) indexLostAttempt(old, t *Task) {
	if t.Redeemable {
		f := x.lostAttemptsByWorker[t.Worker]
		if f == nil {
			f = new(index.FenceList)
			x.lostAttemptsByWorker[t.Worker] = f
		}
		f.Add(t.Fence, t.ID)
		return
	}
	f := x.lostAttemptsByWorker[old.Worker]
	f.Remove(old.Fence)
	if f.Len() == 0 {
		delete(x.lostAttemptsByWorker, old.Worker)
	}
}

// indexWorkflowWaitingForSession updates the index of the suspended workflows that wait to continue in a particular
// session, when t replaces old.
func (x *sessionTable) indexWorkflowWaitingForSession(old, t *Task) {
	switch before, after := &old.Steps().Handler, &t.Steps().Handler; {
	case before.Reserved == after.Reserved:
	case after.Reserved:
		if x.waitingWorkflowIDsBySession[after.Session] == nil {
			x.waitingWorkflowIDsBySession[after.Session] = new(index.IDSet)
		}
		x.waitingWorkflowIDsBySession[after.Session].Add(t.ID)
	default:
		ids := x.waitingWorkflowIDsBySession[before.Session]
		ids.Remove(t.ID)
		if ids.Len() == 0 {
			delete(x.waitingWorkflowIDsBySession, before.Session)
		}
	}
}

// findLostAttempt looks up a fencing token among the attempts that a worker was running when its
// session closed, and that it can still complete. It returns the id of the attempt's task.
func (x *sessionTable) findLostAttempt(worker string, fence uint64) (task uint64, ok bool) {
	f := x.lostAttemptsByWorker[worker]
	if f == nil {
		return 0, false
	}
	return f.Get(fence)
}

// setClearingForSoloTask sets whether a session is being emptied, so that a task can run alone in
// it. Such a session gets no new tasks until its running tasks have finished.
func (x *sessionTable) setClearingForSoloTask(s *sessionState, on bool) {
	if s.rec.Clearing == on {
		return
	}
	x.edit(s).Clearing = on
	if on {
		x.sessionsClearingForSoloTask.Set(s.rec.ID, s)
	} else {
		x.sessionsClearingForSoloTask.Delete(s.rec.ID)
	}
}

// isClearingForSoloTask reports whether a session that serves the queue is already being emptied,
// so that a task can run alone in it.
func (x *sessionTable) isClearingForSoloTask(q *queueState) bool {
	found := false
	x.sessionsClearingForSoloTask.Scan(func(_ uint64, s *sessionState) bool {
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
	x.sessionsReservingResources.Scan(func(_ uint64, s *sessionState) bool {
		found = slices.ContainsFunc(s.rec.Queues, func(served QueueWeight) bool { return served.Queue == q.rec.name })
		return !found
	})
	return found
}

// setCapabilities stores the kinds, programs and features that a session's worker supports. It also
// forgets which kinds and programs the worker has handed back as not runnable.
func (x *sessionTable) setCapabilities(s *sessionState, c *fsmpb.OpenSession) {
	rec := x.edit(s)
	rec.Kinds = sortedNames(c.GetKinds())
	rec.Programs = sortedNames(c.GetPrograms())
	rec.Refused = nil
	rec.Steps = c.GetSteps()
	rec.Blobs = c.GetBlobs()
	rec.Compensates = c.GetCompensates()
	s.capabilities = newCapabilities(rec)
}

// rejectClass stops the assignment of tasks with this kind and program to a session, until its
// worker registers again.
func (x *sessionTable) rejectClass(s *sessionState, class Class) {
	class.Steps = false
	class.Blobs = false
	class.Compensation = false
	if s.capabilities.Runs(class) {
		rec := x.edit(s)
		rec.Refused = record.AppendCopy(rec.Refused, class, MaxRefused)
		s.capabilities = newCapabilities(rec)
	}
}

// recordPushWorker stores the name of the session's worker with the address at which the leader has
// dialled it.
func (x *sessionTable) recordPushWorker(s *sessionState) {
	if p, ok := x.pushAddresses.Get(s.rec.Push); ok && p.Worker != s.rec.Worker {
		c := *p
		c.Worker = s.rec.Worker
		x.pushAddresses.Set(c.Addr, &c)
	}
}

// evictCachedQueue removes a deleted queue from the caches of its sessions, because a later queue can have the same
// name.
func (x *sessionTable) evictCachedQueue(q *queueState) {
	x.records.Scan(func(id uint64, _ *sessionRecord) bool {
		if s := x.statesByID[id]; slices.Contains(s.queues, q) {
			s.queues[slices.Index(s.queues, q)] = nil
		}
		return true
	})
}
