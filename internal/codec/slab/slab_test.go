package slab

import "testing"

// TestSlab: items are zeroed when they are given out again, and stay valid for their users
// when there is no room for more.
func TestSlab(t *testing.T) {
	var s Slab[int]
	first := s.Take(minCapacity)
	second := s.Take(1) // beside the first there is no room
	for i := range first {
		first[i] = 7
	}
	if second[0] = 8; first[0] != 7 || len(s.Taken()) != 1 {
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
	if s.Reset(); cap(s.items) != 0 {
		t.Errorf("room for %d items is kept, want none after a large use", cap(s.items))
	}
}
