package packed

import "testing"

func TestOutlinesRunOut(t *testing.T) {
	var x Interner[any]
	for n := range uint32(outlineBits / BlockBytes) {
		if r := (location{at: BlockBytes - 1 | x.Acquire(new(int), maxOutlines)*BlockBytes}); r.outline() != n+1 || r.marked() || r.offset() != BlockBytes-1 {
			t.Fatalf("outline %d makes the row %+v", n+1, r)
		}
	}
	full := x.Acquire(new(int), maxOutlines)
	if x.Release(7); full != 0 || x.Acquire(new(int), maxOutlines) != 7 {
		t.Errorf("a full table gave the number %d, or did not reuse one", full)
	}
}
