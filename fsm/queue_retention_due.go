package fsm

import "container/heap"

// dueQueueHeap has the queues by when their next finished task of one class expires, then by name. Under load the
// first queue's time changes with every task, which costs a heap far less than a tree.
type dueQueueHeap []dueQueueEntry

type dueQueueEntry struct {
	at    int64
	queue *queueState
	kept  *keptRecords // of that queue and class
}

func (e *dueQueueEntry) dueName() dueName { return dueName{e.at, dueQueue, e.queue.rec.name} }

// set changes the time of a queue's records. 0 means never.
func (h *dueQueueHeap) set(q *queueState, k *keptRecords, at int64) {
	was := k.dueAt
	k.dueAt = at
	switch {
	case was == at:
	case was == 0:
		heap.Push(h, dueQueueEntry{at, q, k})
	case at == 0:
		heap.Remove(h, k.duePlace)
	default:
		(*h)[k.duePlace].at = at
		heap.Fix(h, k.duePlace)
	}
}

// These implement heap.Interface.

func (h *dueQueueHeap) Len() int { return len(*h) }

func (h *dueQueueHeap) Less(i, j int) bool {
	a, b := &(*h)[i], &(*h)[j]
	if a.at != b.at {
		return a.at < b.at
	}
	return a.queue.rec.name < b.queue.rec.name
}

func (h *dueQueueHeap) Swap(i, j int) {
	all := *h
	all[i], all[j] = all[j], all[i]
	all[i].kept.duePlace = i
	all[j].kept.duePlace = j
}

func (h *dueQueueHeap) Push(entry any) {
	e := entry.(dueQueueEntry)
	e.kept.duePlace = len(*h)
	*h = append(*h, e)
}

func (h *dueQueueHeap) Pop() any {
	last := len(*h) - 1
	(*h)[last] = dueQueueEntry{}
	*h = (*h)[:last]
	return nil // nobody needs it
}
