package index

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

// TestHashTableMatchesMap compares a HashTable with a map while it grows and shrinks. It uses few
// hashes and few shards, to get long probe sequences that wrap around.
func TestHashTableMatchesMap(t *testing.T) {
	const first = 5<<slotIDBits - 1000 // the low bits of ids wrap around, too
	rnd := rand.New(rand.NewPCG(1, 2))
	hashes := []Hash{0, ^Hash(0) &^ (hashShards - 1)}
	for range 300 {
		hashes = append(hashes, Hash(rnd.Uint64()&^(hashShards-2)))
	}
	var x HashTable
	want := map[uint64]Hash{}
	for i := range 60_000 {
		id, h := first+rnd.Uint64N(2000), hashes[rnd.IntN(len(hashes))]
		if old, there := want[id]; there {
			x.Remove(old, id)
			delete(want, id)
		} else {
			x.Remove(h, id)
			if i/10_000%2 == 0 {
				x.Add(h, id)
				want[id] = h
			}
		}
		if i%50 != 0 {
			continue
		}
		ids := slices.DeleteFunc(slices.Sorted(maps.Keys(want)), func(id uint64) bool { return want[id].slot(0) != h.slot(0) || want[id]%hashShards != h%hashShards })
		if got := slices.Sorted(x.Find(h)); !slices.Equal(got, ids) || x.n != len(want) {
			t.Fatalf("step %d: %v of %d, want %v of %d", i, got, x.n, ids, len(want))
		}
	}
	if n := len(x.shards[0].slots); n > 10*max(x.shards[0].n, minShardSlots) {
		t.Errorf("%d slots are left for %d ids", n, x.shards[0].n)
	}
}
