package search

import (
	"cmp"
	"math/bits"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// Query finds the IDs in a range that are in every required set, in no excluded set, and in the set
// of at least one wanted state. A block of 4,096 IDs costs one lookup and 64 word operations per
// set, so finding a page of results among a million tasks costs little more than reading the tasks
// on that page.
type Query struct {
	index                         *Index
	getTerms                      index.TermsFunc
	requiredSets, wantedStateSets []*index.IDSet
	excludedSets                  []*index.IDSet
	requiredLabels                [][]byte // encoded by Label.Append
	low, high                     uint64
}

// Query builds a query from a filter. A filter without fields matches all tasks up to lastID. The
// caller must apply the filter's queue, dead-letter group, batch and times itself, with Require,
// From and UpTo.
func (x *Index) Query(f *fsmpb.TaskFilter, lastID uint64, getTerms index.TermsFunc) Query {
	q := Query{index: x, getTerms: getTerms, low: max(f.GetFirst(), 1), high: lastID}
	if f.GetLast() != 0 {
		q.UpTo(f.GetLast())
	}
	for _, state := range f.GetStates() {
		if state < uint32(len(x.idsByState)) {
			q.wantedStateSets = append(q.wantedStateSets, &x.idsByState[state])
		}
	}
	if len(f.GetStates()) == 0 {
		q.StatesBefore(record.Cancelled + 1)
	}
	if f.GetKind() != "" {
		q.Require(x.idsByKind.setByKey[f.GetKind()])
	}
	for _, label := range f.GetLabels() {
		if label.GetKey()+label.GetValue() == "" {
			q.Require(nil)
		}
		q.requiredLabels = append(q.requiredLabels, record.Label{Key: label.GetKey(), Value: label.GetValue()}.Append(nil))
	}
	if f.GetWorker() != "" {
		q.Require(x.idsByWorker.setByKey[f.GetWorker()])
	}
	if f.GetWaitsFor() != "" {
		q.Require(x.idsByAwaitedStep.setByKey[f.GetWaitsFor()])
	}
	if f.GetScheduledFor() != 0 {
		q.requireScheduled(f.GetScheduledFor(), f.GetGroup())
	}
	if len(f.GetRuns()) > 0 {
		ids, _ := index.IDSetFromRuns(f.GetRuns(), lastID) // on error, ids has the runs before the first invalid one
		q.Require(ids)
	}
	return q
}

// Require restricts the query to the IDs in a set. If set is nil, nothing matches.
func (q *Query) Require(set *index.IDSet) {
	q.requiredSets = append(q.requiredSets, cmp.Or(set, &q.index.emptySet))
}

// From excludes the IDs below first.
func (q *Query) From(first uint64) { q.low = max(q.low, first) }

// UpTo excludes the IDs above last.
func (q *Query) UpTo(last uint64) { q.high = min(q.high, last) }

// StatesBefore replaces the wanted states with all states whose numbers are below end.
func (q *Query) StatesBefore(end record.State) {
	q.wantedStateSets = nil
	for state := range end {
		q.wantedStateSets = append(q.wantedStateSets, q.index.InState(state))
	}
}

// candidateBlocks returns the numbers of the blocks that may contain results, in order.
func (q *Query) candidateBlocks() []uint64 {
	var out []uint64
	for i, label := range q.requiredLabels {
		if blocks := q.index.labels.CandidateBlocks(label, q.low>>index.BlockBits, q.high>>index.BlockBits); i == 0 || len(blocks) < len(out) {
			out = blocks
		}
	}
	if len(q.requiredLabels) > 0 {
		return out
	}
	addBlocks := func(set *index.IDSet) {
		for i := range set.Blocks() {
			if base := set.BlockBase(i); base >= q.low>>index.BlockBits && base <= q.high>>index.BlockBits {
				out = append(out, base)
			}
		}
	}
	if len(q.requiredSets) > 0 {
		addBlocks(slices.MinFunc(q.requiredSets, func(a, b *index.IDSet) int { return a.Blocks() - b.Blocks() }))
		return out
	}
	for _, set := range q.wantedStateSets {
		addBlocks(set)
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// matchBlock returns a bitmap of the matching IDs in the block with this base.
func (q *Query) matchBlock(base uint64) index.BlockMask {
	var found, mask index.BlockMask
	for _, set := range q.wantedStateSets {
		if set.Block(base, &mask) {
			for w := range found {
				found[w] |= mask[w]
			}
		}
	}
	for _, set := range q.requiredSets {
		if !set.Block(base, &mask) {
			return index.BlockMask{}
		}
		for w := range found {
			found[w] &= mask[w]
		}
	}
	for _, set := range q.excludedSets {
		if set.Block(base, &mask) {
			for w := range found {
				found[w] &^= mask[w]
			}
		}
	}
	if start := base << index.BlockBits; start < q.low || start+index.BlockIDs-1 > q.high {
		for w, word := range found {
			for ; word != 0; word &= word - 1 {
				offset := 64*w + bits.TrailingZeros64(word)
				if id := start + uint64(offset); id < q.low || id > q.high {
					found[w] &^= 1 << (offset % 64)
				}
			}
		}
	}
	for i := 0; i < len(q.requiredLabels) && found != (index.BlockMask{}); i++ { // labels come last, because matching them reads a task
		for w, word := range q.index.labels.Block(q.requiredLabels[i], base, q.getTerms) {
			found[w] &= word
		}
	}
	return found
}

// Descending yields the matching IDs, newest first.
func (q *Query) Descending(yield func(uint64) bool) {
	for _, base := range slices.Backward(q.candidateBlocks()) {
		mask := q.matchBlock(base)
		for w, word := range slices.Backward(mask[:]) {
			for word != 0 {
				bit := bits.Len64(word) - 1
				word &^= 1 << bit
				if !yield(base<<index.BlockBits | uint64(64*w+bit)) {
					return
				}
			}
		}
	}
}

// IDs returns all matching IDs.
func (q *Query) IDs() *index.IDSet {
	out := new(index.IDSet)
	for _, base := range q.candidateBlocks() {
		mask := q.matchBlock(base)
		out.Append(base, &mask)
	}
	return out
}

// Count returns the number of matching IDs.
func (q *Query) Count() (n int) {
	for _, base := range q.candidateBlocks() {
		for _, word := range q.matchBlock(base) {
			n += bits.OnesCount64(word)
		}
	}
	return n
}
