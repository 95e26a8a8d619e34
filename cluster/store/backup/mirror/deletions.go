package mirror

import (
	"math"
	"slices"
	"sort"

	"github.com/taskraft/taskraft/cluster/store/segment"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// taskSet is a sparse bitmap of task IDs.
type taskSet map[uint64]uint64

func (s taskSet) add(id uint64)      { s[id/64] |= 1 << (id % 64) }
func (s taskSet) has(id uint64) bool { return s[id/64]&(1<<(id%64)) != 0 }

// deletionSet is a set of erasures. It decides which items to purge from a file.
type deletionSet struct {
	byTime []timedDeletion // all deletions, oldest first
	tasks  taskSet
	// reloadedTasks holds, by task ID, the deletions that only remove the archived copy of a task,
	// because a retry has loaded the task back into the state.
	reloadedTasks  map[uint64]*fsmpb.Erasure
	queues         map[string]*fsmpb.Erasure
	inErasedQueues taskSet // inErasedQueues holds the tasks that isErased has found to belong to a deleted queue.
}

// timedDeletion holds the time of a deletion, and the range of task IDs that it may affect.
type timedDeletion struct {
	at    int64
	tasks segment.Span
}

func newDeletionSet() *deletionSet {
	return &deletionSet{tasks: taskSet{}, reloadedTasks: map[uint64]*fsmpb.Erasure{}, queues: map[string]*fsmpb.Erasure{}, inErasedQueues: taskSet{}}
}

// add adds an erasure. Erasures must be added in time order.
func (d *deletionSet) add(e *fsmpb.Erasure) {
	affected := segment.Span{From: e.GetTask(), To: e.GetTask()}
	switch {
	case fsm.IsReload(e):
		d.reloadedTasks[e.GetTask()] = e
	case e.GetTask() != 0:
		d.tasks.add(e.GetTask())
	default:
		d.queues[e.GetQueue()] = e
		affected.To = math.MaxUint64
		if e.GetLastTask() != 0 {
			affected.To = e.GetLastTask()
		}
	}
	d.byTime = append(d.byTime, timedDeletion{e.GetAt(), affected})
}

// isErased reports whether an item was deleted. Some items, such as output, do not name their
// task's queue. Such an item counts as deleted with its queue only if an earlier call has seen an
// item of the same task that names the queue.
func (d *deletionSet) isErased(item segment.Item) bool {
	switch {
	case d.tasks.has(item.Task), erasesRecord(d.reloadedTasks[item.Task], item), erasesRecord(d.queues[fsm.EveryQueue], item):
		return true
	case item.Queue == "":
		return d.inErasedQueues.has(item.Task)
	}
	queueErasure := d.queues[item.Queue]
	erased := item.Task <= queueErasure.GetLastTask()
	// For an archive record, compare record numbers instead of task IDs. The ID would wrongly match
	// an older task that has moved into a new queue of the same name.
	if item.Number != 0 {
		erased = erasesRecord(queueErasure, item)
	}
	if erased {
		d.inErasedQueues.add(item.Task)
	}
	return erased
}

// erasesRecord reports whether an item is an archive record that already existed at the time of the
// deletion e. It returns false if e is nil.
func erasesRecord(e *fsmpb.Erasure, item segment.Item) bool {
	counts := e.GetCounts()
	return item.Number != 0 && item.Series < len(counts) && item.Number <= counts[item.Series]
}

// mayAffect reports whether any deletion whose time is not before since may affect a task ID in the
// given range.
func (d *deletionSet) mayAffect(tasks segment.Span, since int64) bool {
	first := sort.Search(len(d.byTime), func(i int) bool { return d.byTime[i].at >= since })
	return slices.ContainsFunc(d.byTime[first:], func(x timedDeletion) bool {
		return tasks.From <= x.tasks.To && x.tasks.From <= tasks.To
	})
}
