package index

import (
	"cmp"
	"iter"
	"slices"
)

// FenceList is a list of attempts, sorted by fencing token. A new token is greater than all earlier
// ones, so adding an attempt is usually an append. Removing one leaves a gap that is compacted
// later. Both take amortized O(log n) time, and usually do not allocate.
type FenceList struct {
	items      []fencedTask
	liveCount  int
	removeHint int // the index after the last removed item, because attempts often finish in order
}

// fencedTask is one attempt in a FenceList. A task id of 0 marks a gap.
type fencedTask struct{ fence, task uint64 }

// Len returns the number of attempts.
func (f *FenceList) Len() int { return f.liveCount }

func (f *FenceList) find(fence uint64) (int, bool) {
	return slices.BinarySearchFunc(f.items, fence, func(a fencedTask, fence uint64) int {
		return cmp.Compare(a.fence, fence)
	})
}

// Get returns the id of the task whose attempt has this fencing token.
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

// Remove removes an attempt, which must be in the list.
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

// All yields the fencing token and task id of each attempt, in token order. The list must not
// change during the iteration.
func (f *FenceList) All() iter.Seq2[uint64, uint64] {
	return func(yield func(fence, task uint64) bool) {
		for _, a := range f.items {
			if a.task != 0 && !yield(a.fence, a.task) {
				return
			}
		}
	}
}

// Tasks returns a new slice with the task ids, in the order of their fencing tokens.
func (f *FenceList) Tasks() []uint64 {
	ids := make([]uint64, 0, f.liveCount)
	for _, id := range f.All() {
		ids = append(ids, id)
	}
	return ids
}
