package fsm

import (
	"container/heap"

	"github.com/taskraft/taskraft/fsm/internal/index"
)

// dueTimeSorter collects the due times of a snapshot's tasks, which arrive in id order. Inserting
// millions of them at random positions would dominate the time of a restart, and leave the index a
// third empty. They are therefore sorted in short lists that fit into the CPU cache, and merged at
// the end.
type dueTimeSorter struct {
	sortedLists []*index.Sorted // none of the lists is empty
}

// maxDueTimesPerList is the maximum length of each of the sorted lists that dueTimeSorter merges at
// the end.
const maxDueTimesPerList = 1 << 16

func (d *dueTimeSorter) add(at int64, id uint64) {
	if n := len(d.sortedLists); n == 0 || d.sortedLists[n-1].Len() == maxDueTimesPerList {
		d.sortedLists = append(d.sortedLists, new(index.Sorted))
	}
	d.sortedLists[len(d.sortedLists)-1].Add(index.Key{At: at, ID: id})
}

// mergeInto moves all collected due times to list, in order. The sorter's own lists release their
// memory as they are emptied.
func (d *dueTimeSorter) mergeInto(list *index.Sorted) {
	for heap.Init(d); len(d.sortedLists) > 0; {
		first, _ := d.sortedLists[0].First()
		list.Add(first)
		d.sortedLists[0].Remove(first)
		if d.sortedLists[0].Len() > 0 {
			heap.Fix(d, 0)
		} else {
			heap.Pop(d)
		}
	}
}

// The following methods implement heap.Interface.

func (d *dueTimeSorter) Len() int           { return len(d.sortedLists) }
func (d *dueTimeSorter) Less(i, j int) bool { return d.sortedLists[i].Before(d.sortedLists[j]) }
func (d *dueTimeSorter) Swap(i, j int) {
	d.sortedLists[i], d.sortedLists[j] = d.sortedLists[j], d.sortedLists[i]
}
func (d *dueTimeSorter) Push(run any) { d.sortedLists = append(d.sortedLists, run.(*index.Sorted)) }

func (d *dueTimeSorter) Pop() any {
	last := d.sortedLists[len(d.sortedLists)-1]
	d.sortedLists = d.sortedLists[:len(d.sortedLists)-1]
	return last
}
