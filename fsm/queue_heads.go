package fsm

import "slices"

// queueHeads caches the first tasks of a session's queues while one Assign starts tasks. A start
// changes only the head of its own queue, and does not reorder the other heads. For many starts the
// heads are therefore sorted once, unless a task that runs alone or requests resources makes the
// choice depend on all of them.
type queueHeads struct {
	all   []queueHead
	order []int // indexes into all, best first; empty if the heads are not sorted
}

// minSortedStarts is the number of starts from which sorting the heads takes fewer comparisons than
// searching them each time.
const minSortedStarts = 4

// refresh looks up all heads again, and sorts them if that pays off for the expected number of
// starts.
func (h *queueHeads) refresh(m *Machine, s *sessionState, starts int) {
	clear(h.all)
	h.all, h.order = m.appendQueueHeads(s, h.all[:0]), h.order[:0]
	if starts < minSortedStarts || len(h.all) < 2 || len(s.rec.Has) > 0 ||
		slices.ContainsFunc(h.all, func(x queueHead) bool { return x.exclusive.ID != 0 }) {
		return
	}
	for i := range h.all {
		h.insert(m, s, i)
	}
}

// contenders returns the heads that can hold the next task: the best head if they are sorted, and
// otherwise all.
func (h *queueHeads) contenders() []queueHead {
	if len(h.order) == 0 {
		return h.all
	}
	return h.all[h.order[0]:][:1]
}

// advance updates the head of the queue q after its task has started.
func (h *queueHeads) advance(m *Machine, s *sessionState, q *queueState) {
	for i, heads := 0, h.contenders(); i < len(heads); i++ {
		if heads[i].queue == q {
			m.findHead(s, &heads[i])
		}
	}
	if len(h.order) == 0 {
		return
	}
	best := h.order[0]
	if h.all[best].exclusive.ID != 0 { // an exclusive task has appeared, which was behind the started task in its key
		h.order = h.order[:0]
		return
	}
	h.order = h.order[:copy(h.order, h.order[1:])]
	h.insert(m, s, best)
}

// insert adds the head h.all[i] to the order, if it has a task. It tries the last position first,
// which is the right one when queues receive tasks in rotation.
func (h *queueHeads) insert(m *Machine, s *sessionState, i int) {
	candidateAt := func(i int) taskCandidate { return taskCandidate{h.all[i].queue, h.all[i].shared, h.all[i].index} }
	c := candidateAt(i)
	if c.task.ID == 0 {
		return
	}
	low, high := 0, len(h.order)
	for mid := high - 1; low < high; mid = (low + high) / 2 {
		if m.startsBefore(s, c, candidateAt(h.order[mid])) {
			high = mid
		} else {
			low = mid + 1
		}
	}
	h.order = slices.Insert(h.order, low, i)
}
