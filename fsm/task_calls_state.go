package fsm

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
)

// childTaskState holds the pending work of propagating the cancellation or retry of workflows to
// their child tasks. It also indexes fan-outs, which are groups of child tasks with a concurrency
// limit.
type childTaskState struct {
	// pendingVisits holds the child tasks that have yet to be checked against their calling
	// workflow, which may cancel or retry them. The value is the caller's ID if the check may retry
	// the child, and otherwise 0.
	pendingVisits ordered.Map[uint64, uint64]
	// upgradeCursor tracks the upgrade to feature level 5, which copies concurrency limits from
	// workflows to their child tasks. It is the highest task ID that the upgrade has yet to
	// process, or 0.
	upgradeCursor uint64

	// Indexes.
	fanOuts map[fanOutKey]*fanOutState // the groups of child tasks with a concurrency limit; see task_fanout.go
	// unbalanced holds the fan-outs in which a child task that the concurrency limit holds back
	// should be unblocked. The key is that child's ID.
	unbalanced     ordered.Map[uint64, *fanOutState]
	unhandledCalls unhandledCallCache // caches the failed children that a retry of one caller would resume

	// The following fields belong to the entry being applied.
	work           []childTaskAction // work lists the changes to children that Machine.runChildTaskActions makes after the command.
	visitCount     int               // number of children that were checked against their callers
	rebalanceCount int               // number of children that balanceFanOuts has unblocked or held back
}

func newChildTaskState() childTaskState {
	return childTaskState{
		pendingVisits: ordered.NewMap[uint64, uint64](),
		fanOuts:       make(map[fanOutKey]*fanOutState),
		unbalanced:    ordered.NewMap[uint64, *fanOutState](),
	}
}

// childTaskSnapshot is the childTaskState's part of a Snapshot.
type childTaskSnapshot struct {
	pendingVisits ordered.Map[uint64, uint64]
	upgradeCursor uint64
}

// snapshot returns a copy of the replicated fields in constant time.
func (x *childTaskState) snapshot() childTaskSnapshot {
	return childTaskSnapshot{ordered.Copy(x.pendingVisits), x.upgradeCursor}
}

func (s childTaskSnapshot) addToMeta(meta *fsmpb.Meta) {
	meta.Visits = flattenPairs(s.pendingVisits)
	meta.OldCallers = s.upgradeCursor
}

func (x *childTaskState) loadMeta(meta *fsmpb.Meta) {
	loadPairs(x.pendingVisits, meta.Visits)
	x.upgradeCursor = meta.OldCallers
}

// hasWork reports whether ticks have work left on child tasks: checking them against their callers,
// applying the concurrency limits of their groups, or upgrading them to feature level 5.
func (x *childTaskState) hasWork() bool {
	return x.pendingVisits.Len() > 0 || x.unbalanced.Len() > 0 || x.upgradeCursor != 0
}

// planVisit queues a check (a visit) of whether a child task must be cancelled or retried, given
// the state of the workflow that called it. resumer is that workflow's ID if the visit may retry
// the child, and otherwise 0.
func (x *childTaskState) planVisit(child, resumer uint64) {
	x.pendingVisits.Set(child, resumer)
	x.work = append(x.work, childTaskAction{actionVisitChild, child})
}

// isFanOutFull reports whether a new child task of caller has to wait because of the concurrency
// limit of its group f. f may be nil.
func (x *childTaskState) isFanOutFull(caller uint64, f *FanOut) bool {
	if f == nil {
		return false
	}
	s := x.fanOuts[fanOutKey{caller, f.Group}]
	return s != nil && (s.admittedCount >= int(f.Limit) || s.held.Len() > 0)
}

// retriedCallMustWait reports whether t is a child task that, if retried, has to wait because of
// its group's concurrency limit.
func (x *childTaskState) retriedCallMustWait(t *Task) bool {
	return t.IsChild() && x.isFanOutFull(t.Extras.Follows, t.Extras.FanOut) && !base.Mutated("S37")
}

// indexTask updates the state of a task's fan-out when t replaces old, which may be record.Absent.
func (x *childTaskState) indexTask(old, t *Task) {
	f := t.Extras.FanOut
	if f == nil {
		return
	}
	key := fanOutKey{t.Extras.Follows, f.Group}
	s := x.fanOuts[key]
	if s == nil {
		s = &fanOutState{unstarted: ordered.NewMap[uint64, struct{}](), held: ordered.NewMap[uint64, uint32]()}
		x.fanOuts[key] = s
	}
	first, _, _ := s.held.Min()
	x.unbalanced.Delete(first)
	_, wasHeld := s.held.Delete(t.ID)
	if !wasHeld && old.Unfinished() && old.Extras.FanOut != nil {
		s.admittedCount--
		s.unstarted.Delete(t.ID)
	}
	if t.IsBlocked() {
		s.held.Set(t.ID, f.Limit)
	} else if t.Unfinished() {
		s.admittedCount++
		if t.IsPending() && t.Attempts == 0 {
			s.unstarted.Set(t.ID, struct{}{})
		}
	}
	last, _, _ := s.unstarted.Max()
	switch first, limit, hasHeld := s.held.Min(); {
	case hasHeld && (s.admittedCount < int(limit) || last > first):
		x.unbalanced.Set(first, s)
	case !hasHeld && s.admittedCount == 0:
		delete(x.fanOuts, key)
	}
}
