package fsm

import "container/heap"

// queueHeap is a min-heap of queues, ordered by a key and then by name. Under load, the key of the
// first queue changes with every task, which is far cheaper in a heap than in a tree.
type queueHeap []queueHeapEntry

type queueHeapEntry struct {
	key   int64
	queue *queueState
	slot  *heapSlot
}

// heapSlot is a queue's back reference to its entry in one heap.
type heapSlot struct {
	key       int64 // 0 if the queue is not in the heap
	heapIndex int
}

func (e *queueHeapEntry) toNamedDeadline() namedDeadline {
	return namedDeadline{e.key, dueQueueRetention, e.queue.rec.name}
}

// set changes the key of a queue, and adds the queue if necessary. A key of 0 removes the queue.
func (h *queueHeap) set(q *queueState, slot *heapSlot, key int64) {
	oldKey := slot.key
	slot.key = key
	switch {
	case oldKey == key:
	case oldKey == 0:
		heap.Push(h, queueHeapEntry{key, q, slot})
	case key == 0:
		heap.Remove(h, slot.heapIndex)
	default:
		(*h)[slot.heapIndex].key = key
		heap.Fix(h, slot.heapIndex)
	}
}

// These implement heap.Interface.

func (h *queueHeap) Len() int { return len(*h) }

func (h *queueHeap) Less(i, j int) bool {
	a, b := &(*h)[i], &(*h)[j]
	if a.key != b.key {
		return a.key < b.key
	}
	return a.queue.rec.name < b.queue.rec.name
}

func (h *queueHeap) Swap(i, j int) {
	all := *h
	all[i], all[j] = all[j], all[i]
	all[i].slot.heapIndex = i
	all[j].slot.heapIndex = j
}

func (h *queueHeap) Push(entry any) {
	e := entry.(queueHeapEntry)
	e.slot.heapIndex = len(*h)
	*h = append(*h, e)
}

func (h *queueHeap) Pop() any {
	last := len(*h) - 1
	(*h)[last] = queueHeapEntry{}
	*h = (*h)[:last]
	return nil // no caller uses the result
}
