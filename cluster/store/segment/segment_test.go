package segment

import (
	"bytes"
	"errors"
	"testing"
)

var testFormat = Format{Magic: "test\n", Version: 1}

// readBodies returns the bodies of a segment's blocks, up to the first error.
func readBodies(file []byte) (bodies []string, err error) {
	r := bytes.NewReader(file)
	_, begin, err := testFormat.ReadHeader(r)
	if err != nil {
		return nil, err
	}
	_, err = Scan(r, begin, int64(len(file)), func(_ int64, k *Block) bool {
		bodies = append(bodies, string(k.Body))
		return true
	})
	return bodies, err
}

func TestEveryFlippedBitIsDetected(t *testing.T) {
	file := testFormat.AppendHeader(nil, Header{Owner: "n1", From: 7})
	file = (&Block{Count: 1, From: 7, To: 8, Body: []byte("first")}).Append(file)
	file = (&Block{From: 9, To: 9}).Append(file)
	if bodies, err := readBodies(file); err != nil || len(bodies) != 2 || bodies[0] != "first" {
		t.Fatalf("read %q: %v", bodies, err)
	}
	for bit := range 8 * len(file) {
		damaged := bytes.Clone(file)
		damaged[bit/8] ^= 1 << (bit % 8)
		if _, err := readBodies(damaged); !errors.Is(err, ErrDamaged) {
			t.Fatalf("bit %d: %v", bit, err)
		}
	}
	if bodies, err := readBodies(file[:len(file)-1]); !errors.Is(err, ErrDamaged) || len(bodies) != 1 {
		t.Errorf("a file that is cut short: %q, %v", bodies, err)
	}
}

func TestCompressionAppends(t *testing.T) {
	raw := bytes.Repeat([]byte("a line\n"), 1000)
	var c Codec
	frame := c.Compress([]byte("head"), raw)
	if got, err := c.Decompress(nil, frame[4:]); err != nil || !bytes.Equal(got, raw) || len(frame) > 100 {
		t.Errorf("%d bytes from %d: %v", len(got), len(frame), err)
	}
	if _, err := c.Decompress(nil, frame); !errors.Is(err, ErrDamaged) {
		t.Errorf("not a frame: %v", err)
	}
}
