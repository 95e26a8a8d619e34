package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
)

// childTaskState holds the pending work of propagating the cancellation or retry of workflows to
// their child tasks. It also indexes fan-outs, which are groups of child tasks with a concurrency
// limit.
type childTaskState struct {
	// childrenToReconcile holds the child tasks that have yet to be checked against their calling
	// workflow, which may cancel or retry them. The value is the caller's ID if the check may retry
	// the child, and otherwise 0.
	childrenToReconcile ordered.Map[uint64, uint64]
	// nextTaskIDToUpgrade tracks the upgrade to feature level 5, which copies concurrency limits from
	// workflows to their child tasks. It is the highest task ID that the upgrade has yet to
	// process, or 0.
	nextTaskIDToUpgrade uint64

	// fanOuts indexes the groups of child tasks that have a concurrency limit (see task_fanout.go).
	// This field and the next two are derived from the tasks.
	fanOuts map[fanOutKey]*fanOutState
	// fanOutByChildToUnblock lists the groups of child tasks in which a blocked child should now be
	// allowed to start. The key is the ID of that child.
	fanOutByChildToUnblock ordered.Map[uint64, *fanOutState]
	// retryableChildrenCache caches, for one workflow, the failed child tasks that would be retried
	// if the workflow were retried.
	retryableChildrenCache unhandledChildFailureCache

	// pendingActions lists the actions on child tasks, such as cancellations and retries, that
	// Machine.runChildTaskActions performs after the current command. This field and the next two
	// belong to the log entry that is being applied.
	pendingActions []childTaskAction
	// reconciledChildCount is the number of child tasks that were checked against their calling
	// workflows.
	reconciledChildCount int
	// blockedOrUnblockedCount is the number of child tasks that applyFanOutLimits has blocked or
	// unblocked.
	blockedOrUnblockedCount int
}

func newChildTaskState() childTaskState {
	return childTaskState{
		childrenToReconcile:    ordered.NewMap[uint64, uint64](),
		fanOuts:                make(map[fanOutKey]*fanOutState),
		fanOutByChildToUnblock: ordered.NewMap[uint64, *fanOutState](),
	}
}

// childTaskSnapshot is the childTaskState's part of a Snapshot.
type childTaskSnapshot struct {
	childrenToReconcile ordered.Map[uint64, uint64]
	nextTaskIDToUpgrade uint64
}

// snapshot returns a copy of the replicated fields in constant time.
func (x *childTaskState) snapshot() childTaskSnapshot {
	return childTaskSnapshot{ordered.Copy(x.childrenToReconcile), x.nextTaskIDToUpgrade}
}

func (s childTaskSnapshot) addToMeta(meta *fsmpb.Meta) {
	meta.Visits = flattenPairs(s.childrenToReconcile)
	meta.OldCallers = s.nextTaskIDToUpgrade
}

func (x *childTaskState) loadMeta(meta *fsmpb.Meta) {
	loadPairs(x.childrenToReconcile, meta.Visits)
	x.nextTaskIDToUpgrade = meta.OldCallers
}

// hasWork reports whether ticks have work left on child tasks: checking them against their callers,
// applying the concurrency limits of their groups, or upgrading them to feature level 5.
func (x *childTaskState) hasWork() bool {
	return x.childrenToReconcile.Len() > 0 || x.fanOutByChildToUnblock.Len() > 0 || x.nextTaskIDToUpgrade != 0
}

// enqueueChildReconciliation queues a check of whether a child task must be cancelled or retried,
// given the state of the workflow that started it. If the check may retry the child,
// retryingCallerID is the ID of that workflow. Otherwise it is 0.
func (x *childTaskState) enqueueChildReconciliation(child, retryingCallerID uint64) {
	x.childrenToReconcile.Set(child, retryingCallerID)
	x.pendingActions = append(x.pendingActions, childTaskAction{actionReconcileChild, child})
}

// QueuesWithChildTasks returns the names of the queues that have unfinished child tasks.
func (m *Machine) QueuesWithChildTasks() []string {
	return slices.DeleteFunc(m.queues.Keys(), func(name string) bool { return len(m.queueStates[name].childBacklogByDepth) == 0 })
}

// isFanOutFull reports whether a new child task of caller has to wait because of the concurrency
// limit of its group f. f may be nil.
func (x *childTaskState) isFanOutFull(caller uint64, f *FanOut) bool {
	if f == nil {
		return false
	}
	s := x.fanOuts[fanOutKey{caller, f.Group}]
	return s != nil && (s.numChildrenWithinLimit >= int(f.Limit) || s.limitByBlockedChild.Len() > 0)
}

// retriedChildMustWait reports whether t is a child task that, if retried, has to wait because of
// its group's concurrency limit.
func (x *childTaskState) retriedChildMustWait(t *Task) bool {
	return t.IsChild() && x.isFanOutFull(t.Extras.Follows, t.Extras.FanOut) && !base.Mutated("S37")
}

// indexTask updates the index of t's fan-out (a group of child tasks with a concurrency limit) when
// t replaces old. old is record.Absent for a new task.
func (x *childTaskState) indexTask(old, t *Task) {
	f := t.Extras.FanOut
	if f == nil {
		return
	}
	key := fanOutKey{t.Extras.Follows, f.Group}
	s := x.fanOuts[key]
	if s == nil {
		s = &fanOutState{unstartedChildrenWithinLimit: ordered.NewMap[uint64, struct{}](), limitByBlockedChild: ordered.NewMap[uint64, uint32]()}
		x.fanOuts[key] = s
	}
	first, _, _ := s.limitByBlockedChild.Min()
	x.fanOutByChildToUnblock.Delete(first)
	_, wasHeld := s.limitByBlockedChild.Delete(t.ID)
	if !wasHeld && old.Unfinished() && old.Extras.FanOut != nil {
		s.numChildrenWithinLimit--
		s.unstartedChildrenWithinLimit.Delete(t.ID)
	}
	if t.IsBlocked() {
		s.limitByBlockedChild.Set(t.ID, f.Limit)
	} else if t.Unfinished() {
		s.numChildrenWithinLimit++
		if t.IsPending() && t.Attempts == 0 {
			s.unstartedChildrenWithinLimit.Set(t.ID, struct{}{})
		}
	}
	last, _, _ := s.unstartedChildrenWithinLimit.Max()
	switch first, limit, hasHeld := s.limitByBlockedChild.Min(); {
	case hasHeld && (s.numChildrenWithinLimit < int(limit) || last > first):
		x.fanOutByChildToUnblock.Set(first, s)
	case !hasHeld && s.numChildrenWithinLimit == 0:
		delete(x.fanOuts, key)
	}
}
