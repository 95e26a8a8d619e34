package index

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// TestIDSetMatchesMap compares an IDSet with a map over random changes that alternately fill the
// set and thin it out.
func TestIDSetMatchesMap(t *testing.T) {
	c := rand.New(rand.NewPCG(3, 0))
	s, want := new(IDSet), map[uint64]bool{}
	for i := range 40_000 {
		id := 1 + c.Uint64N(20_000)
		if c.IntN(20) == 0 {
			id = 1 + c.Uint64N(1<<40)
		}
		if add := c.IntN(10) < 7; add == (i/10_000%2 == 0) {
			s.Add(id)
			want[id] = true
		} else {
			s.Remove(id)
			delete(want, id)
		}
		if s.Has(id) != want[id] || s.Len() != len(want) {
			t.Fatalf("after %d changes: has %d is %v, %d ids; want %v, %d", i, id, s.Has(id), s.Len(), want[id], len(want))
		}
	}
	var ids []uint64
	for id := range want {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	if got := slices.Collect(s.From(0)); !slices.Equal(got, ids) {
		t.Error("it yields other ids")
	}
	middle := ids[len(ids)/2]
	if got := slices.Collect(s.From(middle)); !slices.Equal(got, ids[len(ids)/2:]) {
		t.Errorf("from %d on it yields other ids", middle)
	}
	for _, id := range ids {
		s.Remove(id)
	}
	if s.Len() != 0 || len(s.sortedBlocks) != 1 {
		t.Errorf("emptied, it has %d ids in %d blocks", s.Len(), len(s.sortedBlocks))
	}
}
