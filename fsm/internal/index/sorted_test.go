package index

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

// keys returns all keys, and panics if their number differs from Len.
func (s *Sorted) keys() []Key {
	all := slices.Collect(s.From(Key{Priority: math.MaxInt32, At: math.MinInt64}))
	if len(all) != s.Len() {
		panic("a list of another length")
	}
	return all
}

// TestSortedTasksMatchSlice compares a Sorted list with a sorted slice over random changes, with
// both dense and sparse ids.
func TestSortedTasksMatchSlice(t *testing.T) {
	for _, ids := range []uint64{100, 100_000} {
		rnd := rand.New(rand.NewPCG(1, ids))
		var o Sorted
		var want []Key
		at := func() Key {
			return Key{int32(rnd.IntN(3) - 1), int64(rnd.IntN(4)), 1 + rnd.Uint64N(ids)}
		}
		for range 20_000 {
			p := at()
			if len(want) > 0 && rnd.IntN(2) == 0 {
				p = want[rnd.IntN(len(want))]
			}
			i, there := slices.BinarySearchFunc(want, p, Key.compare)
			switch {
			case rnd.IntN(2) == 0:
				o.Remove(p)
				if there {
					want = slices.Delete(want, i, i+1)
				}
			default:
				o.Add(p)
				if !there {
					want = slices.Insert(want, i, p)
				}
			}
			first, ok := o.First()
			if ok != (len(want) > 0) || (ok && (first != want[0] || o.Last() != want[len(want)-1])) {
				t.Fatalf("the list begins with %v, want %v", first, want)
			}
			p = at()
			i, _ = slices.BinarySearchFunc(want, p, Key.compare)
			if next, ok := o.Next(p); ok != (i < len(want)) || (ok && next != want[i]) {
				t.Fatalf("%v comes after %v, want %v of %v", next, p, i, want)
			}
		}
		if got := o.keys(); !slices.Equal(got, want) {
			t.Fatalf("the list has %v, want %v", got, want)
		}
	}
}

func (a Key) compare(b Key) int {
	switch {
	case a.Before(b):
		return -1
	case b.Before(a):
		return 1
	}
	return 0
}

// TestSortedTasksAsQueue grows a list over many chunks, thins it out, and drains it from the front.
// The list must stay sorted, and its memory must be proportional to the remaining tasks.
func TestSortedTasksAsQueue(t *testing.T) {
	rnd := rand.New(rand.NewPCG(2, 3))
	var o Sorted
	var want []Key
	for round := range 20 {
		for i := range rnd.IntN(40 * maxChunkBuckets) {
			id := uint64(round*10_000 + i + 1)
			p := Key{At: int64(id) - int64(rnd.IntN(1+round%3*500)), ID: id}
			o.Add(p)
			want = append(want, p)
		}
		slices.SortFunc(want, Key.compare)
		want = slices.DeleteFunc(want, func(p Key) bool {
			remove := round%2 == 1 && rnd.IntN(50) > 0
			if remove {
				o.Remove(p)
			}
			return remove
		})
		capacity := 0
		for _, c := range o.laterBuckets.chunks {
			capacity += cap(c.slots)
		}
		if capacity > 9*len(want)+4*maxChunkBuckets {
			t.Fatalf("round %d: room for %d buckets with %d tasks", round, capacity, len(want))
		}
		for n := min(rnd.IntN(2*len(want)+1), len(want)); n > 0; n, want = n-1, want[1:] {
			if first, _ := o.First(); first != want[0] {
				t.Fatalf("round %d: the list begins with %v, want %v", round, first, want[0])
			}
			o.Remove(want[0])
		}
		if got := o.keys(); !slices.Equal(got, want) {
			t.Fatalf("round %d: the list has %v, want %v", round, got, want)
		}
	}
}
