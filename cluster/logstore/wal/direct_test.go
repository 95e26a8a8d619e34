package wal

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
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
		s := &segment{head: head{size: size}, direct: &direct{file: f, buf: alignedBytes(directBytes)}}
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

// Small entries are read from the disk many at a time, and never from before they were written.
func TestDirectReads(t *testing.T) {
	const size, entries = 4 * directBytes, 2000
	l := open(t, create(t, size), size)
	d := l.segments[0].direct
	if d == nil {
		t.Skip("this file system is written through the cache")
	}
	for i := uint64(1); i <= 20; i++ {
		must(t, l.Append(batch(i, i, 100)))
		holds(t, l, batch(1, i, 100))
	}
	must(t, l.Append(batch(21, entries, 100)))
	windows := map[*byte]bool{}
	for _, want := range batch(1, entries, 100) {
		var got raft.Log
		if _, err := l.Get(want.Index, &got); err != nil || !equal(&got, want) {
			t.Fatalf("entry %d is %+v, error %v", want.Index, got, err)
		}
		windows[&d.window[0]] = true
	}
	if most := int(l.segments[0].end/readBytes) + 3; len(windows) > most {
		t.Errorf("%d reads for %d entries, want at most %d", len(windows), entries, most)
	}
}
