package fsm

import (
	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// broadcastIndex indexes broadcasts and their targets. It is derived from the tasks, so it is not
// part of snapshots or of the state hash.
type broadcastIndex struct {
	targets      map[uint64]*targetList        // by broadcast
	readyTargets map[string]*index.Sorted      // worker → its Ready targets
	active       ordered.Map[uint64, struct{}] // the broadcasts whose targets ticks still have to create or change
	joinable     index.Sorted                  // the broadcasts that accept late joiners, by deadline
}

func newBroadcastIndex() broadcastIndex {
	return broadcastIndex{
		targets:      make(map[uint64]*targetList),
		readyTargets: make(map[string]*index.Sorted),
		active:       ordered.NewMap[uint64, struct{}](),
	}
}

// hasWork reports whether ticks have to continue creating or changing targets.
func (x *broadcastIndex) hasWork() bool { return x.active.Len() > 0 }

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
		x.active.Set(t.ID, struct{}{})
	} else if old.Broadcast() != nil && old.Broadcast().HasWork() {
		x.active.Delete(t.ID)
	}
	if acceptsLateJoiners(old) {
		x.joinable.Remove(index.Key{At: old.Broadcast().Until, ID: t.ID})
	}
	if acceptsLateJoiners(t) {
		x.joinable.Add(index.Key{At: t.Broadcast().Until, ID: t.ID})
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
		r := x.targets[target.Broadcast]
		r.ids = r.ids[:len(r.ids)-1]
		delete(r.workers, target.Worker)
	}
	if t.Broadcast() != nil {
		delete(x.targets, t.ID)
		if acceptsLateJoiners(t) {
			x.joinable.Remove(index.Key{At: t.Broadcast().Until, ID: t.ID})
		}
	}
}

// ensureTargetList returns the list of a broadcast's targets, and creates it if necessary.
func (x *broadcastIndex) ensureTargetList(broadcast uint64) *targetList {
	list := x.targets[broadcast]
	if list == nil {
		list = &targetList{workers: make(map[string]uint64)}
		x.targets[broadcast] = list
	}
	return list
}

// hasTrimmedTargets reports whether retention has started to remove the targets of a broadcast.
// From then on it is unknown which workers had a target, and how each target finished.
func (x *broadcastIndex) hasTrimmedTargets(t *Task) bool {
	return len(x.targets[t.ID].ids) < int(t.Broadcast().Targets)
}
