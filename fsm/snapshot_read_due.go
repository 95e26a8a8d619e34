package fsm

import (
	"container/heap"

	"github.com/taskraft/taskraft/fsm/internal/index"
)

// dueTimeSorter collects the due times of a snapshot's tasks, which arrive in id order. Inserting
// millions of them at random positions would dominate the time of a restart, and leave the list a
// third empty. They are therefore sorted in runs that fit into the CPU cache, and merged at the
// end.
type dueTimeSorter struct {
	runs []*index.Sorted // no run is empty
}

// maxDueRunLen is the maximum number of due times in each of the sorted lists (runs) that
// dueTimeSorter merges at the end.
const maxDueRunLen = 1 << 16

func (d *dueTimeSorter) add(at int64, id uint64) {
	if n := len(d.runs); n == 0 || d.runs[n-1].Len() == maxDueRunLen {
		d.runs = append(d.runs, new(index.Sorted))
	}
	d.runs[len(d.runs)-1].Add(index.Key{At: at, ID: id})
}

// mergeInto moves all due times to list. The runs release their memory as the list grows.
func (d *dueTimeSorter) mergeInto(list *index.Sorted) {
	for heap.Init(d); len(d.runs) > 0; {
		first, _ := d.runs[0].First()
		list.Add(first)
		d.runs[0].Remove(first)
		if d.runs[0].Len() > 0 {
			heap.Fix(d, 0)
		} else {
			heap.Pop(d)
		}
	}
}

// The following methods implement heap.Interface.

func (d *dueTimeSorter) Len() int           { return len(d.runs) }
func (d *dueTimeSorter) Less(i, j int) bool { return d.runs[i].Before(d.runs[j]) }
func (d *dueTimeSorter) Swap(i, j int)      { d.runs[i], d.runs[j] = d.runs[j], d.runs[i] }
func (d *dueTimeSorter) Push(run any)       { d.runs = append(d.runs, run.(*index.Sorted)) }

func (d *dueTimeSorter) Pop() any {
	last := d.runs[len(d.runs)-1]
	d.runs = d.runs[:len(d.runs)-1]
	return last
}
