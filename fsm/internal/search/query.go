package search

import (
	"cmp"
	"math/bits"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// Query finds the IDs in a range that are in every required set, and in the set of at least one wanted state. A block
// of 4,096 IDs costs one lookup and 64 words per set, so a page of results among a million tasks costs little more than
// the tasks that it shows.
type Query struct {
	index            *Index
	termsOf          index.TermsOf
	required, states []*index.IDSet
	labels           [][]byte // the terms of the required labels
	low, high        uint64
}

// Query translates a filter, in which unset fields match all tasks up to lastID. The caller has to apply the filter's
// queue, dead-letter group, batch and times, with Require, From and UpTo.
func (c *Index) Query(f *fsmpb.TaskFilter, lastID uint64, termsOf index.TermsOf) Query {
	s := Query{index: c, termsOf: termsOf, low: max(f.GetFirst(), 1), high: lastID}
	if f.GetLast() != 0 {
		s.UpTo(f.GetLast())
	}
	for _, state := range f.GetStates() {
		if state < uint32(len(c.states)) {
			s.states = append(s.states, &c.states[state])
		}
	}
	if len(f.GetStates()) == 0 {
		s.StatesBefore(record.Cancelled + 1)
	}
	if f.GetKind() != "" {
		s.Require(c.kinds.all[f.GetKind()])
	}
	for _, label := range f.GetLabels() {
		if label.GetKey()+label.GetValue() == "" {
			s.Require(nil)
		}
		s.labels = append(s.labels, record.Label{Key: label.GetKey(), Value: label.GetValue()}.Append(nil))
	}
	if f.GetWorker() != "" {
		s.Require(c.workers.all[f.GetWorker()])
	}
	if f.GetWaitsFor() != "" {
		s.Require(c.waits.all[f.GetWaitsFor()])
	}
	if len(f.GetRuns()) > 0 {
		ids, _ := index.IDsOfRuns(f.GetRuns(), lastID) // up to the first run that is invalid
		s.Require(ids)
	}
	return s
}

// Require restricts the query to the IDs in a set. With nil, nothing matches.
func (s *Query) Require(set *index.IDSet) {
	s.required = append(s.required, cmp.Or(set, &s.index.empty))
}

// From excludes the IDs below first.
func (s *Query) From(first uint64) { s.low = max(s.low, first) }

// UpTo excludes the IDs above last.
func (s *Query) UpTo(last uint64) { s.high = min(s.high, last) }

// StatesBefore replaces the wanted states with all states whose numbers are below end.
func (s *Query) StatesBefore(end record.State) {
	s.states = nil
	for state := range end {
		s.states = append(s.states, s.index.InState(state))
	}
}

// candidateBlocks returns the numbers of the blocks that may contain results, in order.
func (s *Query) candidateBlocks() []uint64 {
	var out []uint64
	for i, label := range s.labels {
		if in := s.index.labels.Bases(label, s.low>>index.BlockBits, s.high>>index.BlockBits); i == 0 || len(in) < len(out) {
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
	if len(s.required) > 0 {
		take(slices.MinFunc(s.required, func(a, b *index.IDSet) int { return a.Blocks() - b.Blocks() }))
		return out
	}
	for _, set := range s.states {
		take(set)
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// matchesIn returns a bit for each matching ID in a block.
func (s *Query) matchesIn(base uint64) index.BlockMask {
	var found, one index.BlockMask
	for _, set := range s.states {
		if set.Block(base, &one) {
			for w := range found {
				found[w] |= one[w]
			}
		}
	}
	for _, set := range s.required {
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
		for w, word := range s.index.labels.Block(s.labels[i], base, s.termsOf) {
			found[w] &= word
		}
	}
	return found
}

// Descending yields the matching IDs, newest first.
func (s *Query) Descending(yield func(uint64) bool) {
	for _, base := range slices.Backward(s.candidateBlocks()) {
		mask := s.matchesIn(base)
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

// IDs returns all matching IDs.
func (s *Query) IDs() *index.IDSet {
	out := new(index.IDSet)
	for _, base := range s.candidateBlocks() {
		mask := s.matchesIn(base)
		out.Append(base, &mask)
	}
	return out
}

// Count returns the number of matching IDs.
func (s *Query) Count() (n int) {
	for _, base := range s.candidateBlocks() {
		for _, word := range s.matchesIn(base) {
			n += bits.OnesCount64(word)
		}
	}
	return n
}
