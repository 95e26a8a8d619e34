package index

import (
	"testing"

	"pgregory.net/rapid"
)

// TestFenceListMatchesMap compares a FenceList with a map over random changes.
func TestFenceListMatchesMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var f FenceList
		want := map[uint64]uint64{}
		for range rapid.IntRange(0, 300).Draw(t, "steps") {
			fence := rapid.Uint64Range(1, 90).Draw(t, "fence")
			if _, ok := want[fence]; ok {
				f.Remove(fence)
				delete(want, fence)
			} else {
				f.Add(fence, fence+1000)
				want[fence] = fence + 1000
			}
		}
		last, n := uint64(0), 0
		for fence, task := range f.All() {
			if got, ok := f.Get(fence); fence <= last || want[fence] != task || !ok || got != task {
				t.Fatalf("fence %d after %d is task %d, want %d", fence, last, task, want[fence])
			}
			last = fence
			n++
		}
		if n != len(want) || f.Len() != n || len(f.Tasks()) != n {
			t.Fatalf("%d of %d fences", n, len(want))
		}
	})
}
