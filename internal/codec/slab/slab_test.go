package slab

import "testing"

// Reused items are zeroed, and items that are in use stay valid when the slab grows.
func TestSlab(t *testing.T) {
	var s Slab[int]
	first := s.Take(minCapacity)
	second := s.Take(1) // does not fit into the first array
	for i := range first {
		first[i] = 7
	}
	second[0] = 8
	if first[0] != 7 || len(s.Taken()) != 1 {
		t.Errorf("the first item is %d with %d taken, want 7 and 1", first[0], len(s.Taken()))
	}
	s.Reset()
	if again := s.Take(1); &again[0] != &second[0] || again[0] != 0 {
		t.Errorf("after Reset the item is %d at %p, want 0 at %p", again[0], &again[0], &second[0])
	}
	if got := append(s.Take(1), 9); &got[0] == &s.Take(1)[0] {
		t.Error("appending to items reaches the next ones")
	}
	s.Take(maxRetainedCapacity + 1)
	s.Reset()
	if cap(s.items) != 0 {
		t.Errorf("room for %d items is kept, want none after a large use", cap(s.items))
	}
}
