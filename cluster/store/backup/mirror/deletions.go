package mirror

import (
	"math"
	"slices"
	"sort"

	"github.com/taskraft/taskraft/cluster/store/segment"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// taskSet has a bit for each id.
type taskSet map[uint64]uint64

func (s taskSet) add(id uint64)      { s[id/64] |= 1 << (id % 64) }
func (s taskSet) has(id uint64) bool { return s[id/64]&(1<<(id%64)) != 0 }

// deletionSet is a set of erasures, which tells what to purge from a file.
type deletionSet struct {
	timeline       []timedDeletion // oldest first
	tasks          taskSet
	reloads        map[uint64]*fsmpb.Erasure // by task
	queues         map[string]*fsmpb.Erasure
	inErasedQueues taskSet // the tasks that match has seen in those queues
}

// timedDeletion is the time of an erasure, and the ids that it can affect.
type timedDeletion struct {
	at    int64
	tasks segment.Span
}

func newDeletionSet() *deletionSet {
	return &deletionSet{tasks: taskSet{}, reloads: map[uint64]*fsmpb.Erasure{}, queues: map[string]*fsmpb.Erasure{}, inErasedQueues: taskSet{}}
}

// add adds an erasure that is not older than any other.
func (d *deletionSet) add(e *fsmpb.Erasure) {
	affected := segment.Span{From: e.GetTask(), To: e.GetTask()}
	switch {
	case fsm.IsReload(e):
		d.reloads[e.GetTask()] = e
	case e.GetTask() != 0:
		d.tasks.add(e.GetTask())
	default:
		d.queues[e.GetQueue()] = e
		affected.To = math.MaxUint64
		if e.GetLastTask() != 0 {
			affected.To = e.GetLastTask()
		}
	}
	d.timeline = append(d.timeline, timedDeletion{e.GetAt(), affected})
}

// isErased reports whether an item was erased. For an item without a queue, it relies on earlier calls that have named the queue.
func (d *deletionSet) isErased(item segment.Item) bool {
	switch {
	case d.tasks.has(item.Task), erasesRecord(d.reloads[item.Task], item), erasesRecord(d.queues[fsm.EveryQueue], item):
		return true
	case item.Queue == "":
		return d.inErasedQueues.has(item.Task)
	}
	queueErasure := d.queues[item.Queue]
	erased := item.Task <= queueErasure.GetLastTask()
	if item.Number != 0 { // exact, also for an older task that has moved into a new queue of that name
		erased = erasesRecord(queueErasure, item)
	}
	if erased {
		d.inErasedQueues.add(item.Task)
	}
	return erased
}

// erasesRecord reports whether an item is a record that the archive had at the time of an erasure, which may be nil.
func erasesRecord(e *fsmpb.Erasure, item segment.Item) bool {
	counts := e.GetCounts()
	return item.Number != 0 && item.Series < len(counts) && item.Number <= counts[item.Series]
}

// mayAffect reports whether an erasure from a time on can affect a task in a range.
func (d *deletionSet) mayAffect(tasks segment.Span, since int64) bool {
	first := sort.Search(len(d.timeline), func(i int) bool { return d.timeline[i].at >= since })
	return slices.ContainsFunc(d.timeline[first:], func(x timedDeletion) bool {
		return tasks.From <= x.tasks.To && x.tasks.From <= tasks.To
	})
}
