package fsm

import (
	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// broadcastIndex indexes broadcasts and their targets. It is derived from the tasks, so it is not
// part of snapshots or of the state hash.
type broadcastIndex struct {
	targetsByBroadcast map[uint64]*targetList
	readyTargets       map[string]*index.Sorted // worker → its Ready targets
	// broadcastsWithWork holds the ids of the broadcasts that have per-worker tasks left to create,
	// cancel or retry.
	broadcastsWithWork ordered.Map[uint64, struct{}]
	// openToNewWorkers holds the broadcasts that also run on workers that connect after the
	// broadcast has started. It is ordered by deadline.
	openToNewWorkers index.Sorted
}

func newBroadcastIndex() broadcastIndex {
	return broadcastIndex{
		targetsByBroadcast: make(map[uint64]*targetList),
		readyTargets:       make(map[string]*index.Sorted),
		broadcastsWithWork: ordered.NewMap[uint64, struct{}](),
	}
}

// hasWork reports whether ticks have to continue creating or changing targets.
func (x *broadcastIndex) hasWork() bool { return x.broadcastsWithWork.Len() > 0 }

// indexTask updates the indexes when a broadcast or a target changes from old to t. For a new task,
// old is &record.Absent.
func (x *broadcastIndex) indexTask(old, t *Task) {
	if target := t.Target(); target != nil {
		x.indexReadyTarget(target.Worker, old, t)
		if old == &record.Absent {
			x.ensureTargetList(target.Broadcast).add(t.ID, target.Worker)
		}
	}
	if t.Broadcast() == nil {
		return
	}
	if old == &record.Absent {
		x.ensureTargetList(t.ID)
	}
	if t.Broadcast().HasWork() {
		x.broadcastsWithWork.Set(t.ID, struct{}{})
	} else if old.Broadcast() != nil && old.Broadcast().HasWork() {
		x.broadcastsWithWork.Delete(t.ID)
	}
	if acceptsLateJoiners(old) {
		x.openToNewWorkers.Remove(index.Key{At: old.Broadcast().Until, ID: t.ID})
	}
	if acceptsLateJoiners(t) {
		x.openToNewWorkers.Add(index.Key{At: t.Broadcast().Until, ID: t.ID})
	}
}

// indexReadyTarget updates the list of a worker's ready targets.
func (x *broadcastIndex) indexReadyTarget(worker string, old, t *Task) {
	ready := x.readyTargets[worker]
	if old.State == Ready {
		ready.Remove(readyKey(old))
		if ready.Len() == 0 {
			delete(x.readyTargets, worker)
			ready = nil
		}
	}
	if t.State == Ready {
		if ready == nil {
			ready = new(index.Sorted)
			x.readyTargets[worker] = ready
		}
		ready.Add(readyKey(t))
	}
}

// removeTask updates the indexes for the removal of a task's record. Targets are removed before their broadcast, newest first.
func (x *broadcastIndex) removeTask(t *Task) {
	if target := t.Target(); target != nil {
		r := x.targetsByBroadcast[target.Broadcast]
		r.taskIDs = r.taskIDs[:len(r.taskIDs)-1]
		delete(r.taskIDByWorker, target.Worker)
	}
	if t.Broadcast() != nil {
		delete(x.targetsByBroadcast, t.ID)
		if acceptsLateJoiners(t) {
			x.openToNewWorkers.Remove(index.Key{At: t.Broadcast().Until, ID: t.ID})
		}
	}
}

// ensureTargetList returns the list of a broadcast's targets, and creates it if necessary.
func (x *broadcastIndex) ensureTargetList(broadcast uint64) *targetList {
	list := x.targetsByBroadcast[broadcast]
	if list == nil {
		list = &targetList{taskIDByWorker: make(map[string]uint64)}
		x.targetsByBroadcast[broadcast] = list
	}
	return list
}

// hasTrimmedTargets reports whether retention has started to remove the per-worker tasks (targets)
// of the broadcast t. From then on it is unknown which workers have received the broadcast, and
// with what outcome.
func (x *broadcastIndex) hasTrimmedTargets(t *Task) bool {
	return len(x.targetsByBroadcast[t.ID].taskIDs) < int(t.Broadcast().Targets)
}
