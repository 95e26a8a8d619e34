package wal

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
)

// Frames of any size, at any place in a block, leave the same bytes as plain writes would.
func TestDirectWrites(t *testing.T) {
	const size = 8 * directBytes
	rng := rand.NewChaCha8([32]byte{})
	for _, sizes := range [][]int64{
		{8, blockBytes - 8, blockBytes, 16, aheadBytes/4 - 8, 3 * aheadBytes, 8},
		{directBytes, directBytes - 8, 8, 8, directBytes - 8, directBytes, 2*directBytes + 8, 24},
		{size - 16, 8, 8},
	} {
		want := bytes.Repeat([]byte{0xff}, size)
		path := filepath.Join(t.TempDir(), "segment")
		must(t, os.WriteFile(path, want, 0o600))
		f := openUncached(path)
		if f == nil { // then nothing checks that all is aligned
			var err error
			f, err = os.OpenFile(path, os.O_RDWR, 0)
			must(t, err)
		}
		s := &segment{head: head{size: size}, direct: &direct{f, alignedBytes(directBytes)}}
		for _, n := range sizes {
			frame, back := make([]byte, n), make([]byte, n)
			_, _ = rng.Read(frame)
			until := s.fillAhead(n)
			must(t, s.direct.write(frame, s.end, until))
			clear(want[s.end:until])
			copy(want[s.end:], frame)
			if _, err := s.reader().ReadAt(back, s.end); err != nil || !bytes.Equal(back, frame) {
				t.Errorf("%d bytes at %d are not read back: error %v", n, s.end, err)
			}
			s.end += n
		}
		must(t, f.Close())
		if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, want) {
			t.Errorf("frames of %v bytes: the file differs, error %v", sizes, err)
		}
	}
}
