package segment

import (
	"bytes"
	"slices"
	"testing"
)

func TestSalvage(t *testing.T) {
	var file []byte
	for n := range uint64(3) { // each block has a payload that looks like a block
		file = (&Block{From: n, To: n, Body: append((&Block{From: 9, To: 9, Body: []byte("inner")}).Append([]byte("<")), '>')}).Append(file)
	}
	size := len(file) / 3
	salvage := func(b []byte) (found []uint64) {
		damaged, err := Salvage(bytes.NewReader(b), 0, int64(len(b)), func(_ int64, k *Block) { found = append(found, k.From) })
		if !damaged || err != nil {
			t.Errorf("damaged: %v, %v", damaged, err)
		}
		return found
	}
	for bit := range 8 * size {
		b := slices.Clone(file)
		b[size+bit/8] ^= 1 << (bit % 8)
		if got := salvage(b); !slices.Equal(got, []uint64{0, 2}) {
			t.Errorf("bit %d flipped: got the blocks %v", bit, got)
		}
	}
	for cut := 1; cut < size; cut++ {
		if got := salvage(file[:len(file)-cut]); !slices.Equal(got, []uint64{0, 1}) {
			t.Errorf("%d bytes cut off: got the blocks %v", cut, got)
		}
	}
}
