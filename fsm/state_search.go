package fsm

import (
	"iter"
	"math"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/packed"
	"github.com/taskraft/taskraft/fsm/internal/search"
)

// buildQuery translates a filter into a query. Unset fields match all tasks.
func (m *Machine) buildQuery(f *fsmpb.TaskFilter) search.Query {
	s := m.searchIndex.Query(f, m.lastTaskID, m.labelTerms)
	if f.GetQueue() != "" {
		if q := m.queueStates[f.GetQueue()]; q != nil {
			s.Require(&q.taskIDs)
		} else {
			s.Require(nil)
		}
	}
	if f.GetGroup() != 0 && f.GetScheduledFor() == 0 { // the search index has the groups of retrying tasks
		if g, ok := m.deadLetters.groups.Get(f.GetGroup()); ok {
			s.Require(&g.ids)
		} else {
			s.Require(nil)
		}
	}
	m.narrowIDRange(&s, f)
	return s
}

// labelTerms implements index.TermsFunc.
func (m *Machine) labelTerms(id uint64) [][]byte {
	if t := m.taskMetadata(id); t != nil {
		return search.Terms(t.Labels())
	}
	return nil
}

// requestIDTerms implements index.TermsFunc.
func (m *Machine) requestIDTerms(id uint64) [][]byte {
	if t := m.tasks.Head(id); t != nil {
		return search.RequestIDTerms(t.RequestID)
	}
	return nil
}

// indexTerms adds the labels and the request id of a new task to the search index, unless it has them.
func (m *Machine) indexTerms(t *Task) {
	m.searchIndex.AddLabels(t.ID, t.Labels(), m.labelTerms)
	m.searchIndex.AddRequestID(t.ID, t.RequestID, m.requestIDTerms)
}

// narrowIDRange restricts a query to the filter's batch and submit times. Both are id ranges,
// because ids are issued in submit order.
func (m *Machine) narrowIDRange(s *search.Query, f *fsmpb.TaskFilter) {
	if f.GetBatch() != 0 {
		b := m.batches.states[f.GetBatch()]
		if b == nil || b.rec.committedAt == 0 {
			s.Require(nil)
			return
		}
		s.From(b.rec.firstTaskID)
		s.UpTo(b.rec.firstTaskID + b.rec.taskCount - 1)
	}
	if f.GetSince() != 0 {
		s.From(m.firstSubmittedAt(f.GetSince()))
	}
	if f.GetUntil() != 0 {
		s.UpTo(m.firstSubmittedAt(f.GetUntil()) - 1)
	}
}

// firstSubmittedAt returns the lowest id such that no task with that id or a higher one was
// submitted before at.
func (m *Machine) firstSubmittedAt(at int64) uint64 {
	low, high := uint64(1), m.lastTaskID+1
	for low < high {
		mid := low + (high-low)/2
		if t, ok := m.nextSubmitTime(mid); ok && t < at {
			low = mid + 1
		} else {
			high = mid
		}
	}
	return low
}

// nextSubmitTime returns the submit time of the first task whose id is at least id. It includes the
// deferred tasks of batches.
func (m *Machine) nextSubmitTime(id uint64) (at int64, ok bool) {
	next := uint64(math.MaxUint64)
	if t := m.tasks.Next(id); t != nil {
		next = t.ID
		at = t.SubmittedAt
		ok = true
	}
	m.batches.batchesWithWork.Scan(func(_ uint64, b *batchState) bool {
		r := b.rec
		if first := max(id, r.firstTaskID+r.createdCount); first < r.firstTaskID+r.taskCount && first < next {
			next = first
			at = r.committedAt
			ok = true
		}
		return true
	})
	return at, ok
}

// Find yields the tasks that match f, are in all subsets, and have an id less than before, newest
// first. If before is 0, it starts at the newest task. The cost depends on the number of results,
// and hardly on the number of tasks.
func (m *Machine) Find(f *fsmpb.TaskFilter, before uint64, subsets ...Subset) iter.Seq[*Task] {
	return func(yield func(*Task) bool) {
		s := m.buildQuery(f)
		if before > 0 {
			s.UpTo(before - 1)
		}
		for _, subset := range subsets {
			subset(m, &s)
		}
		read := m.tasks.Reader(packed.WithPayload)
		s.Descending(func(id uint64) bool {
			t := read(id)
			if t == nil {
				t = m.previewDeferredTask(id)
			}
			return yield(t)
		})
	}
}

// Count returns how many tasks match.
func (m *Machine) Count(f *fsmpb.TaskFilter) int {
	s := m.buildQuery(f)
	return s.Count()
}

// EncodeIDRuns encodes ids in the form of TaskFilter.runs.
func EncodeIDRuns(ids []uint64) []uint64 {
	var s index.IDSet
	for _, id := range ids {
		s.Add(id)
	}
	return s.Runs()
}
