package fsm

import "slices"

// nextTaskCache caches the next tasks of each of a session's queues while one Assign starts tasks.
// Starting a task changes only the entry of its own queue, and the order among the other queues
// stays the same. If many tasks are to start, the queues are therefore sorted once. They stay
// unsorted if a task runs alone or requests resources, because the choice then depends on all
// queues.
type nextTaskCache struct {
	queues []queueNextTasks
	// sortedQueueIndexes holds indexes into the slice queues, in the order in which the next tasks
	// of those queues would start. It is empty if the queues are not sorted.
	sortedQueueIndexes []int
}

// minStartsToSortQueues is how many tasks an Assign must request before the session's queues are
// sorted by their next tasks. For fewer tasks, searching all queues each time takes fewer
// comparisons.
const minStartsToSortQueues = 4

// refresh looks up the next tasks of all the session's queues again. It sorts the queues by those
// tasks if that pays off for the expected number of starts.
func (h *nextTaskCache) refresh(m *Machine, s *sessionState, starts int) {
	clear(h.queues)
	h.queues, h.sortedQueueIndexes = m.appendQueueNextTasks(s, h.queues[:0]), h.sortedQueueIndexes[:0]
	if starts < minStartsToSortQueues || len(h.queues) < 2 || len(s.rec.Has) > 0 ||
		slices.ContainsFunc(h.queues, func(x queueNextTasks) bool { return x.nextSolo.ID != 0 }) {
		return
	}
	for i := range h.queues {
		h.insert(m, s, i)
	}
}

// candidateQueues returns the entries of the queues from which the next task can come: only the first if
// the queues are sorted, and otherwise all.
func (h *nextTaskCache) candidateQueues() []queueNextTasks {
	if len(h.sortedQueueIndexes) == 0 {
		return h.queues
	}
	return h.queues[h.sortedQueueIndexes[0]:][:1]
}

// advance looks up the next tasks of q after one of its tasks has started, and moves q to its new
// position in the order.
func (h *nextTaskCache) advance(m *Machine, s *sessionState, q *queueState) {
	for i, heads := 0, h.candidateQueues(); i < len(heads); i++ {
		if heads[i].queue == q {
			m.findNextTasks(s, &heads[i])
		}
	}
	if len(h.sortedQueueIndexes) == 0 {
		return
	}
	best := h.sortedQueueIndexes[0]
	// Starting a task can uncover a later task with the same concurrency key that must run alone.
	// The sorted order does not account for such tasks, so discard it.
	if h.queues[best].nextSolo.ID != 0 {
		h.sortedQueueIndexes = h.sortedQueueIndexes[:0]
		return
	}
	h.sortedQueueIndexes = h.sortedQueueIndexes[:copy(h.sortedQueueIndexes, h.sortedQueueIndexes[1:])]
	h.insert(m, s, best)
}

// insert adds the queue at index i to the sorted order, if that queue has a task to start. The
// binary search tries the last position first, which is the right one when queues receive tasks in
// rotation.
func (h *nextTaskCache) insert(m *Machine, s *sessionState, i int) {
	candidateAt := func(i int) taskCandidate {
		return taskCandidate{h.queues[i].queue, h.queues[i].nextConcurrent, h.queues[i].indexInSession}
	}
	c := candidateAt(i)
	if c.task.ID == 0 {
		return
	}
	low, high := 0, len(h.sortedQueueIndexes)
	for mid := high - 1; low < high; mid = (low + high) / 2 {
		if m.startsBefore(s, c, candidateAt(h.sortedQueueIndexes[mid])) {
			high = mid
		} else {
			low = mid + 1
		}
	}
	h.sortedQueueIndexes = slices.Insert(h.sortedQueueIndexes, low, i)
}
