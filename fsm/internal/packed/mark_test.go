package packed

import "testing"

func TestOutlineNumbersAreBoundedAndReused(t *testing.T) {
	var x Interner[any]
	for n := range uint32(outlineNumberMask / BlockBytes) {
		if r := (location{offsetAndFlags: BlockBytes - 1 | x.Acquire(new(int), maxOutlines)*BlockBytes}); r.outlineNumber() != n+1 || r.isMarked() || r.offset() != BlockBytes-1 {
			t.Fatalf("outline %d makes the row %+v", n+1, r)
		}
	}
	full := x.Acquire(new(int), maxOutlines)
	x.Release(7)
	if full != 0 || x.Acquire(new(int), maxOutlines) != 7 {
		t.Errorf("a full table gave the number %d, or did not reuse one", full)
	}
}
