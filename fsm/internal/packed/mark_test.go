package packed

import "testing"

func TestOutlinesRunOut(t *testing.T) {
	var x outlineTable
	for n := range uint32(outlineBits / BlockBytes) {
		if r := (location{at: BlockBytes - 1 | x.acquire(new(int))*BlockBytes}); r.outline() != n+1 || r.marked() || r.offset() != BlockBytes-1 {
			t.Fatalf("outline %d makes the row %+v", n+1, r)
		}
	}
	full := x.acquire(new(int))
	if x.release(7); full != 0 || x.acquire(new(int)) != 7 {
		t.Errorf("a full table gave the number %d, or did not reuse one", full)
	}
}
