package snapshots

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"
)

// TestStalledTransferIsAborted: one that takes nothing of a snapshot does not keep others from theirs.
func TestStalledTransferIsAborted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		if _, err := (stallTimeoutWriter{w}).Write([]byte("a snapshot")); err == nil {
			t.Error("it was written to nobody")
		}
		if _, err := r.Read(make([]byte, 1)); !errors.Is(err, errStalled) {
			t.Errorf("the end is %v", err)
		}
	})
}
