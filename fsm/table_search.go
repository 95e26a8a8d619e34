package fsm

import (
	"iter"
	"math"
	"math/bits"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/index"
)

// search is a filter as sets of ids: it finds the ids from low to high that are in every set of
// all and in at least one of any. A block of 4,096 ids costs a look-up and 64 words for each set,
// so a page of results among a million tasks costs little more than the tasks that it shows.
type search struct {
	m         *Machine
	all, any  []*index.IDSet
	labels    [][]byte // that they must have, too
	low, high uint64
}

// searchFor translates a filter into sets; what is unset matches all tasks.
func (m *Machine) searchFor(f *fsmpb.TaskFilter) search {
	c := &m.searchIndex
	s := search{m: m, low: max(f.GetFirst(), 1), high: m.lastTask}
	need := func(set *index.IDSet) {
		if set == nil {
			set = &c.empty
		}
		s.all = append(s.all, set)
	}
	if f.GetLast() != 0 {
		s.high = min(s.high, f.GetLast())
	}
	for _, state := range f.GetStates() {
		if state < uint32(len(c.states)) {
			s.any = append(s.any, &c.states[state])
		}
	}
	if len(f.GetStates()) == 0 {
		for i := range c.states {
			s.any = append(s.any, &c.states[i])
		}
	}
	if f.GetQueue() != "" {
		if q := m.queueStates[f.GetQueue()]; q != nil {
			need(&q.ids)
		} else {
			need(nil)
		}
	}
	if f.GetKind() != "" {
		need(c.kinds.all[f.GetKind()])
	}
	for _, label := range f.GetLabels() {
		if label.GetKey()+label.GetValue() == "" {
			need(nil)
		}
		s.labels = append(s.labels, Label{Key: label.GetKey(), Value: label.GetValue()}.Append(nil))
	}
	if f.GetWorker() != "" {
		need(c.workers.all[f.GetWorker()])
	}
	if f.GetWaitsFor() != "" {
		need(c.waits.all[f.GetWaitsFor()])
	}
	if f.GetGroup() != 0 {
		if g, ok := m.deadGroups.Get(f.GetGroup()); ok {
			need(&g.ids)
		} else {
			need(nil)
		}
	}
	if len(f.GetRuns()) > 0 {
		ids, _ := index.IDsOfRuns(f.GetRuns(), m.lastTask) // up to the first run that is invalid
		need(ids)
	}
	m.narrowSearch(&s, f)
	return s
}

// narrowSearch narrows the ids by batch and by time of submission: both are ranges, since
// ids are given in the order of submission.
func (m *Machine) narrowSearch(s *search, f *fsmpb.TaskFilter) {
	if f.GetBatch() != 0 {
		b := m.batchStates[f.GetBatch()]
		if b == nil || b.rec.committedAt == 0 {
			s.all = append(s.all, &m.searchIndex.empty)
			return
		}
		s.low, s.high = max(s.low, b.rec.first), min(s.high, b.rec.first+b.rec.total-1)
	}
	if f.GetSince() != 0 {
		s.low = max(s.low, m.firstSubmittedAt(f.GetSince()))
	}
	if f.GetUntil() != 0 {
		s.high = min(s.high, m.firstSubmittedAt(f.GetUntil())-1)
	}
}

// firstSubmittedAt returns the least id such that no task from it on was submitted
// before that time.
func (m *Machine) firstSubmittedAt(at int64) uint64 {
	low, high := uint64(1), m.lastTask+1
	for low < high {
		mid := low + (high-low)/2
		if t, ok := m.nextSubmit(mid); ok && t < at {
			low = mid + 1
		} else {
			high = mid
		}
	}
	return low
}

// nextSubmit returns when the first task there is with at least this id was submitted.
func (m *Machine) nextSubmit(id uint64) (at int64, ok bool) {
	next := uint64(math.MaxUint64)
	if t := m.tasks.Next(id); t != nil {
		next, at, ok = t.ID, t.SubmittedAt, true
	}
	m.activeBatches.Scan(func(_ uint64, b *batchState) bool {
		r := b.rec
		if first := max(id, r.first+r.created); first < r.first+r.total && first < next {
			next, at, ok = first, r.committedAt, true
		}
		return true
	})
	return at, ok
}

// bases returns the numbers of the blocks that may contain results, in order.
func (s *search) bases() []uint64 {
	var out []uint64
	for i, label := range s.labels {
		if in := s.m.searchIndex.labels.Bases(label, s.low>>index.BlockBits, s.high>>index.BlockBits); i == 0 || len(in) < len(out) {
			out = in
		}
	}
	if len(s.labels) > 0 {
		return out
	}
	take := func(set *index.IDSet) {
		for i := range set.Blocks() {
			if base := set.Base(i); base >= s.low>>index.BlockBits && base <= s.high>>index.BlockBits {
				out = append(out, base)
			}
		}
	}
	if len(s.all) > 0 {
		take(slices.MinFunc(s.all, func(a, b *index.IDSet) int { return a.Blocks() - b.Blocks() }))
		return out
	}
	for _, set := range s.any {
		take(set)
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// mask returns the results in a block.
func (s *search) mask(base uint64) index.BlockMask {
	var found, one index.BlockMask
	for _, set := range s.any {
		if set.Block(base, &one) {
			for w := range found {
				found[w] |= one[w]
			}
		}
	}
	for _, set := range s.all {
		if !set.Block(base, &one) {
			return index.BlockMask{}
		}
		for w := range found {
			found[w] &= one[w]
		}
	}
	if start := base << index.BlockBits; start < s.low || start+index.BlockIDs-1 > s.high {
		for w, word := range found {
			for ; word != 0; word &= word - 1 {
				in := 64*w + bits.TrailingZeros64(word)
				if id := start + uint64(in); id < s.low || id > s.high {
					found[w] &^= 1 << (in % 64)
				}
			}
		}
	}
	for i := 0; i < len(s.labels) && found != (index.BlockMask{}); i++ { // last, because this reads a task
		for w, word := range s.m.searchIndex.labels.Block(s.labels[i], base, s.m.labelTerms) {
			found[w] &= word
		}
	}
	return found
}

// down yields the results, greatest id first.
func (s *search) down(yield func(uint64) bool) {
	for _, base := range slices.Backward(s.bases()) {
		mask := s.mask(base)
		for w, word := range slices.Backward(mask[:]) {
			for word != 0 {
				in := bits.Len64(word) - 1
				word &^= 1 << in
				if !yield(base<<index.BlockBits | uint64(64*w+in)) {
					return
				}
			}
		}
	}
}

// set returns all results.
func (s *search) set() *index.IDSet {
	out := new(index.IDSet)
	for _, base := range s.bases() {
		mask := s.mask(base)
		out.Append(base, &mask)
	}
	return out
}

// count returns the number of results.
func (s *search) count() (n int) {
	for _, base := range s.bases() {
		for _, word := range s.mask(base) {
			n += bits.OnesCount64(word)
		}
	}
	return n
}

// Find yields the matching tasks with id < before (0: from the newest), newest first. The cost
// depends on the results, hardly on the number of tasks.
func (m *Machine) Find(f *fsmpb.TaskFilter, before uint64) iter.Seq[*Task] {
	return func(yield func(*Task) bool) {
		s := m.searchFor(f)
		if before > 0 {
			s.high = min(s.high, before-1)
		}
		s.down(func(id uint64) bool {
			t, _ := m.Task(id)
			return yield(t)
		})
	}
}

// Count returns how many tasks match.
func (m *Machine) Count(f *fsmpb.TaskFilter) int {
	s := m.searchFor(f)
	return s.count()
}

// Runs returns ids in the form of TaskFilter.runs.
func Runs(ids []uint64) []uint64 {
	var s index.IDSet
	for _, id := range ids {
		s.Add(id)
	}
	return s.Runs()
}
