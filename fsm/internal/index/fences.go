package index

import (
	"cmp"
	"iter"
	"slices"
)

// FenceList is a list of attempts by fence. New fences are the greatest, so adding is an append.
// Removing leaves a gap that is compacted later. Both cost O(log n) amortised and no allocation.
type FenceList struct {
	items      []fencedTask
	liveCount  int
	removeHint int // index after the one removed last: attempts often end in order
}

// fencedTask is one attempt; task 0 is a gap.
type fencedTask struct{ fence, task uint64 }

// Len returns the number of attempts.
func (f *FenceList) Len() int { return f.liveCount }

func (f *FenceList) find(fence uint64) (int, bool) {
	return slices.BinarySearchFunc(f.items, fence, func(a fencedTask, fence uint64) int {
		return cmp.Compare(a.fence, fence)
	})
}

// Get returns the task of a fence.
func (f *FenceList) Get(fence uint64) (task uint64, ok bool) {
	i, ok := f.find(fence)
	if !ok || f.items[i].task == 0 {
		return 0, false
	}
	return f.items[i].task, true
}

// Add adds an attempt.
func (f *FenceList) Add(fence, task uint64) {
	f.liveCount++
	if n := len(f.items); n == 0 || f.items[n-1].fence < fence {
		f.items = append(f.items, fencedTask{fence, task})
		return
	}
	i, ok := f.find(fence)
	if ok {
		f.items[i].task = task
		return
	}
	f.items = slices.Insert(f.items, i, fencedTask{fence, task})
}

// Remove removes an attempt; it may be missing.
func (f *FenceList) Remove(fence uint64) {
	i := f.removeHint
	if i >= len(f.items) || f.items[i].fence != fence {
		i, _ = f.find(fence)
	}
	f.items[i].task = 0
	f.liveCount--
	f.removeHint = i + 1
	if len(f.items) >= 32 && len(f.items) > 2*f.liveCount {
		f.items = slices.DeleteFunc(f.items, func(a fencedTask) bool { return a.task == 0 })
		f.removeHint = 0
	}
}

// All yields fence and task in the order of fences. The list must not change
// while it runs.
func (f *FenceList) All() iter.Seq2[uint64, uint64] {
	return func(yield func(fence, task uint64) bool) {
		for _, a := range f.items {
			if a.task != 0 && !yield(a.fence, a.task) {
				return
			}
		}
	}
}

// Tasks returns the tasks in the order of fences, as a copy.
func (f *FenceList) Tasks() []uint64 {
	ids := make([]uint64, 0, f.liveCount)
	for _, id := range f.All() {
		ids = append(ids, id)
	}
	return ids
}
