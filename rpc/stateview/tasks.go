package stateview

import (
	"iter"
	"slices"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
)

// Task returns a task, or nil. known is true for a task whose record has been removed, and false
// for a task outside the scope.
func (v View) Task(id uint64) (t *fsm.Task, known bool) {
	t, known = v.m.Task(id)
	if t == nil || !v.scope.Task(t) {
		return nil, t == nil && known
	}
	return v.redact(t), true
}

// TasksOfRequest returns the ids of the tasks with a request id, in any queue and kind. They may repeat.
func (v View) TasksOfRequest(key string) []uint64 {
	const maxBeyondWindow = 20
	ids := slices.DeleteFunc(v.m.TasksOfRequest(key), v.isHidden)
	limit := len(ids) + maxBeyondWindow
	for t := range v.Find(new(fsmpb.TaskFilter), 0, fsm.WithRequestID(key)) {
		if len(ids) == limit {
			break
		}
		ids = append(ids, t.ID)
	}
	return ids
}

// TasksOfUniqueKey returns the ids of the tasks that hold a unique key, in any queue and kind.
func (v View) TasksOfUniqueKey(key string) (ids []uint64) {
	for _, t := range v.m.KeyHolders(fsm.KeyQuery{Key: key}) {
		ids = append(ids, t.ID)
	}
	return slices.DeleteFunc(ids, v.isHidden)
}

// isHidden reports whether a task may belong to another tenant. That includes a task whose record has
// been removed, because its queue is unknown.
func (v View) isHidden(id uint64) bool {
	t, _ := v.Task(id)
	return t == nil && !v.scope.All()
}

// Find yields the matching tasks with id < before (0: from the newest), newest first.
func (v View) Find(f *fsmpb.TaskFilter, before uint64, subsets ...fsm.Subset) iter.Seq[*fsm.Task] {
	return v.filterTasks(v.scope.Find(v.m, f, before, subsets...))
}

// TasksBefore is Find without a filter.
func (v View) TasksBefore(before uint64) iter.Seq[*fsm.Task] {
	if v.scope.All() {
		return v.filterTasks(v.m.TasksBefore(before))
	}
	return v.Find(new(fsmpb.TaskFilter), before)
}

// Count returns how many tasks Find yields.
func (v View) Count(f *fsmpb.TaskFilter) (n int) {
	for _, one := range v.scope.splitFilter(v.m, f) {
		n += v.m.Count(one)
	}
	return n
}

// AwaitedBy yields the tasks that wait for a task.
func (v View) AwaitedBy(id uint64) iter.Seq[*fsm.Task] { return v.filterTasks(v.m.AwaitedBy(id)) }

// Targets yields the targets of a broadcast.
func (v View) Targets(broadcast uint64) iter.Seq[*fsm.Task] {
	return v.filterTasks(v.m.Targets(broadcast, 0))
}

// HistoryBytes is how many bytes of workflow histories (recorded steps) a scan of tasks may decode
// while it holds the state's lock. After that, the scan should release the lock.
const HistoryBytes = 32 << 20

// Sample returns a view whose iterators over tasks stop early, once the workflow histories of the
// tasks that they have visited reach HistoryBytes. Use it where an incomplete list is acceptable,
// such as for suggestions in the dashboard.
func (v View) Sample() View {
	v.limitHistoryBytes = true
	return v
}

func (v View) filterTasks(all iter.Seq[*fsm.Task]) iter.Seq[*fsm.Task] {
	return func(yield func(*fsm.Task) bool) {
		histories := 0
		for t := range all {
			if v.scope.Task(t) && !yield(v.redact(t)) {
				return
			}
			histories += t.Steps().MemorySize()
			if v.limitHistoryBytes && histories >= HistoryBytes {
				return
			}
		}
	}
}

// redact returns t as the caller may see it. t must be in the scope. A caller that may watch t but
// not read it gets a copy without payloads, results and errors. The fields to copy are listed
// explicitly, so that a field that is added later is hidden by default.
func (v View) redact(t *fsm.Task) *fsm.Task {
	if v.scope.role != rights.Watch || For(v.scope.caller, rights.Read).Task(t) {
		return t
	}
	out := &fsm.Task{
		ID: t.ID, State: t.State, Options: t.Options, EligibleAt: t.EligibleAt, Attempts: t.Attempts,
		Attempt: new(fsm.Attempt), ResultFields: new(fsm.ResultFields),
	}
	if x, s := t.Extras, t.Steps(); x != nil {
		out.Extras = &fsm.TaskExtras{Labels: x.Labels, RareExtras: &fsm.RareExtras{
			After: x.After, FollowsBatch: x.FollowsBatch, Broadcast: x.Broadcast,
			Steps: &fsm.Steps{Parked: s.Parked, Waits: s.Waits, Calls: s.Calls},
		}}
	}
	return out
}
