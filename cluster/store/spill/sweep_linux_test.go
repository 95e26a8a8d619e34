package spill

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
)

// Bytes are erased once neither a piece nor another hard link to the file can need them.
func TestSweep(t *testing.T) {
	s := newStore(t.TempDir())
	old := s.Keep([]byte("secret|payload|secret"))
	joined := Join([]*io.SectionReader{io.NewSectionReader(s.Keep([]byte("head")), 0, 4), io.NewSectionReader(old, 6, 9)})
	file := s.active
	s.Seal()
	sweep := func(wantErased bool) error {
		t.Helper()
		w := NewSweep(slices.Values([]io.ReaderAt{joined}))
		defer w.Close()
		left := w.Run(false, true)
		if b, err := os.ReadFile(file.file.Name()); err != nil || bytes.Contains(b, []byte("secret")) == wantErased {
			t.Errorf("the file has %q: %v, %v", b, err, left)
		}
		wantPiece(t, joined, []byte("head|payload|"))
		return left
	}
	if err := sweep(false); !errors.Is(err, ErrInUse) {
		t.Errorf("while the old piece is in use: %v", err)
	}
	runtime.KeepAlive(old)

	link := filepath.Join(t.TempDir(), "copy")
	if err := os.Link(file.file.Name(), link); err != nil {
		t.Fatal(err)
	}
	if err := sweep(false); err == nil || !file.needsEvacuation {
		t.Errorf("with another hard link: %v, to be evacuated: %t", err, file.needsEvacuation)
	}
	if err := errors.Join(os.Remove(link), sweep(true)); err != nil {
		t.Error(err)
	}
}
