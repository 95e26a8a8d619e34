package base

import "testing"

// TestHashBytesCoversLengthAndEveryByte checks that the hash depends on the length and on each
// byte, including the bytes after the last full word.
func TestHashBytesCoversLengthAndEveryByte(t *testing.T) {
	seen := map[Hash]int{}
	for n := range 40 {
		h := Hash(0).Bytes(make([]byte, n))
		if at, ok := seen[h]; ok {
			t.Errorf("%d and %d zero bytes have the same hash", at, n)
		}
		seen[h] = n
		for i := range n {
			b := make([]byte, n)
			b[i] = 1
			if Hash(0).Bytes(b) == h {
				t.Errorf("byte %d of %d does not count", i, n)
			}
		}
	}
}
