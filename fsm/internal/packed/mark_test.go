package packed

import "testing"

func TestOutlineNumbersAreBoundedAndReused(t *testing.T) {
	var x Interner[any]
	for n := range uint32(internedOutlineIDMask / BlockBytes) {
		if r := (location{offsetAndFlags: BlockBytes - 1 | x.Acquire(new(int), maxInternedOutlines)*BlockBytes}); r.internedOutlineID() != n+1 || r.isMarked() || r.offset() != BlockBytes-1 {
			t.Fatalf("outline %d makes the row %+v", n+1, r)
		}
	}
	full := x.Acquire(new(int), maxInternedOutlines)
	x.Release(7)
	if full != 0 || x.Acquire(new(int), maxInternedOutlines) != 7 {
		t.Errorf("a full table gave the number %d, or did not reuse one", full)
	}
}
