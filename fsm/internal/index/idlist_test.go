package index

import (
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
)

// TestIDListMatchesMap compares the list with a map over random changes. It encodes frozen copies after further changes, and
// continues with some of them.
func TestIDListMatchesMap(t *testing.T) {
	for _, ids := range []uint64{3, 300, 200_000, 1 << 40} {
		rnd := rand.New(rand.NewPCG(ids, 2))
		var list IDList
		want := map[uint64]bool{}
		for round := range 40 {
			frozen, wantFrozen := list.Freeze(), slices.Sorted(maps.Keys(want))
			for range rnd.IntN(400) {
				id := rnd.Uint64N(ids)
				switch rnd.IntN(4) {
				case 0:
					id, _ = list.First()
				case 1:
					if len(wantFrozen) > 0 {
						id = wantFrozen[rnd.IntN(len(wantFrozen))]
					}
				}
				if rnd.IntN(4) < 2-round%4/3 {
					list.Add(id)
					want[id] = true
				} else {
					list.Remove(id)
					delete(want, id)
				}
			}
			sorted := slices.Sorted(maps.Keys(want))
			first, ok := list.First()
			if !slices.Equal(slices.Collect(list.All), sorted) || ok != (len(sorted) > 0) || (ok && first != sorted[0]) {
				t.Fatalf("%d ids, round %d: the list differs from the map", ids, round)
			}

			var only Bitmap
			wantFrozen = slices.DeleteFunc(wantFrozen, func(id uint64) bool { return id%5 == 0 })
			for _, id := range wantFrozen {
				only.Add(id)
			}
			d := encodeForDecoding(t, func(e *Encoder) { frozen.Encode(e, &only) })
			decoded := DecodeIDList(d)
			if d.Err() != nil || !slices.Equal(slices.Collect(decoded.All), wantFrozen) {
				t.Fatalf("%d ids, round %d: the frozen copy has changed: %v", ids, round, d.Err())
			}
			if round%7 == 6 {
				list = decoded
				clear(want)
				for _, id := range wantFrozen {
					want[id] = true
				}
			}
		}
	}
}

// BenchmarkGarbageCollection times a garbage collection while 100 containers hold ten million
// randomly distributed ids.
func BenchmarkGarbageCollection(b *testing.B) {
	type container interface{ Add(id uint64) }
	for name, create := range map[string]func() container{
		"IDSet":  func() container { return new(IDSet) },
		"IDList": func() container { return new(IDList) },
	} {
		b.Run(name, func(b *testing.B) {
			rnd := rand.New(rand.NewPCG(1, 2))
			all := make([]container, 100)
			for i := range all {
				all[i] = create()
			}
			for id := range uint64(10_000_000) {
				all[rnd.IntN(len(all))].Add(id)
			}
			for b.Loop() {
				runtime.GC()
			}
			var stats runtime.MemStats
			runtime.ReadMemStats(&stats)
			b.ReportMetric(float64(stats.HeapInuse)/(1<<20), "MiB")
			runtime.KeepAlive(all)
		})
	}
}
