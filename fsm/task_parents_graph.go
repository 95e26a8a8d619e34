package fsm

import (
	"fmt"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
)

// dependencyGraph holds the edges between tasks and the parents that they depend on. task_parents.go has the rules.
type dependencyGraph struct {
	// notifyProgressByParent holds the finished tasks whose dependents are being notified, by id.
	notifyProgressByParent ordered.Map[uint64, *finishedParent]
	// retryCursorByParent holds the retried tasks whose cancelled dependents are being retried too,
	// in id order. The value is the id of the last dependent that was processed.
	retryCursorByParent ordered.Map[uint64, uint64]
	// removedFailedParentIDs holds the ids of the failed parents whose records are gone (see
	// task_lostparents.go).
	removedFailedParentIDs ordered.Map[uint64, struct{}]

	// The remaining fields are indexes, which snapshots omit.
	dependentsByUnfinishedParent map[uint64][]uint64 // the ids of the tasks that wait for each unfinished parent, ascending
	dependentsToNotifyByParent   map[uint64][]uint64 // the ids of the tasks that still have to learn each finished parent's outcome
	// each parent's dependents that were cancelled because one of their parents did not succeed
	cancelledDependentsByParent    map[uint64]*index.IDSet
	pendingParentCountByTask       map[uint64]int // the number of parents that each waiting task still waits for
	numTasksNeedingSuccessByParent map[uint64]int // the number of tasks that can run only if the parent succeeds
	// numStagedDependentsByParent counts the tasks in the stored chunks of batches that depend on
	// each parent. A chunk is stored until the records of all its tasks have been created, which
	// can be later than the batch's commit.
	numStagedDependentsByParent map[uint64]int
}

func newDependencyGraph() dependencyGraph {
	return dependencyGraph{
		notifyProgressByParent:         ordered.NewMap[uint64, *finishedParent](),
		retryCursorByParent:            ordered.NewMap[uint64, uint64](),
		removedFailedParentIDs:         ordered.NewMap[uint64, struct{}](),
		dependentsByUnfinishedParent:   make(map[uint64][]uint64),
		dependentsToNotifyByParent:     make(map[uint64][]uint64),
		cancelledDependentsByParent:    make(map[uint64]*index.IDSet),
		pendingParentCountByTask:       make(map[uint64]int),
		numTasksNeedingSuccessByParent: make(map[uint64]int),
		numStagedDependentsByParent:    make(map[uint64]int),
	}
}

// dependencySnapshot is the dependencyGraph's part of a Snapshot.
type dependencySnapshot struct {
	notifyProgressByParent ordered.Map[uint64, *finishedParent]
	retryCursorByParent    ordered.Map[uint64, uint64]
	removedFailedParentIDs ordered.Map[uint64, struct{}]
}

// snapshot returns a copy of the replicated fields in constant time.
func (x *dependencyGraph) snapshot() dependencySnapshot {
	return dependencySnapshot{ordered.Copy(x.notifyProgressByParent), ordered.Copy(x.retryCursorByParent), ordered.Copy(x.removedFailedParentIDs)}
}

// addToMeta stores in meta, a snapshot's first record, the ids of the failed parents that no longer
// have records.
func (s dependencySnapshot) addToMeta(meta *fsmpb.Meta) {
	meta.LostParents = s.removedFailedParentIDs.Keys()
}

func (s dependencySnapshot) write(b *snapshotWriter) {
	s.notifyProgressByParent.Scan(func(parent uint64, r *finishedParent) bool {
		return b.writeRecord(dependencyProgressKind, &fsmpb.Record{Kind: &fsmpb.Record_Release{Release: finishedParentToProto(parent, r)}})
	})
	s.retryCursorByParent.Scan(func(parent, after uint64) bool {
		r := &fsmpb.ReleaseRecord{Parent: parent, After: after, Retry: true}
		return b.writeRecord(dependencyProgressKind, &fsmpb.Record{Kind: &fsmpb.Record_Release{Release: r}})
	})
}

// finishedParentToProto returns the snapshot record of a finished parent whose dependents are being notified.
func finishedParentToProto(parent uint64, r *finishedParent) *fsmpb.ReleaseRecord {
	return &fsmpb.ReleaseRecord{Parent: parent, Generation: r.generation, State: uint32(r.state), After: r.lastNotifiedID, Last: r.lastIDToNotify}
}

func (x *dependencyGraph) loadMeta(meta *fsmpb.Meta) {
	for _, id := range meta.LostParents {
		x.removedFailedParentIDs.Set(id, struct{}{})
	}
}

// load loads one snapshot record, which holds the progress of either notifying or retrying the
// tasks that depend on one parent.
func (x *dependencyGraph) load(r *fsmpb.ReleaseRecord) error {
	if r.Retry {
		last, _, _ := x.retryCursorByParent.Max()
		x.retryCursorByParent.Set(r.Parent, r.After)
		return consistentIf(r.Parent > last)
	}
	if r.State > uint32(Cancelled) {
		return fmt.Errorf("state %d: %w", r.State, ErrNewer)
	}
	last, _, _ := x.notifyProgressByParent.Max()
	x.notifyProgressByParent.Set(r.Parent, &finishedParent{generation: r.Generation, state: State(r.State), lastNotifiedID: r.After, lastIDToNotify: r.Last})
	return consistentIf(r.Parent > last && r.After < r.Last && State(r.State).Terminal())
}

// addToHash adds the graph to the hash of the state. It hashes just one value: the number of failed
// parents whose records are gone.
func (x *dependencyGraph) addToHash(h base.Hash) base.Hash {
	if x.removedFailedParentIDs.Len() == 0 {
		return h
	}
	return h.Word(uint64(x.removedFailedParentIDs.Len()))
}

// hasWork reports whether ticks have to continue notifying or retrying dependents.
func (x *dependencyGraph) hasWork() bool {
	return x.notifyProgressByParent.Len() > 0 || x.retryCursorByParent.Len() > 0
}

// hasWaitingDependents reports whether another task still waits for this finished task, or will wait for it
// when its batch is committed.
func (x *dependencyGraph) hasWaitingDependents(id uint64) bool {
	_, notifying := x.notifyProgressByParent.Get(id)
	return notifying || x.numStagedDependentsByParent[id] > 0
}

// indexCancelledDependent adds t to the cancelled dependents of its parents, or removes it. wasCancelled and
// isCancelled specify whether t belongs there before and after a change.
func (x *dependencyGraph) indexCancelledDependent(wasCancelled, isCancelled bool, t *Task) {
	if wasCancelled == isCancelled {
		return
	}
	for _, p := range t.Extras.After {
		ids := x.cancelledDependentsByParent[p.Task]
		if isCancelled {
			if ids == nil {
				ids = new(index.IDSet)
				x.cancelledDependentsByParent[p.Task] = ids
			}
			ids.Add(t.ID)
			continue
		}
		ids.Remove(t.ID)
		if ids.Len() == 0 {
			delete(x.cancelledDependentsByParent, p.Task)
		}
	}
}

// countTasksNeedingSuccess updates numTasksNeedingSuccessByParent when t replaces old. Either task may be record.Absent.
func (x *dependencyGraph) countTasksNeedingSuccess(old, t *Task) {
	switch wasRequired, isRequired := requiresParentSuccess(old), requiresParentSuccess(t); {
	case wasRequired == isRequired:
	case isRequired:
		for _, p := range t.Extras.After {
			x.numTasksNeedingSuccessByParent[p.Task]++
		}
	default:
		for _, p := range old.Extras.After {
			x.numTasksNeedingSuccessByParent[p.Task]--
			if x.numTasksNeedingSuccessByParent[p.Task] == 0 {
				delete(x.numTasksNeedingSuccessByParent, p.Task)
				x.removedFailedParentIDs.Delete(p.Task)
			}
		}
	}
}

// planRetry queues a retry of the dependents that were cancelled because this task failed.
func (x *dependencyGraph) planRetry(id uint64) {
	if x.cancelledDependentsByParent[id].Len() > 0 {
		x.retryCursorByParent.Set(id, 0)
	}
}
