package snapshots

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"
)

// A master that stops reading a snapshot must not block the transfers to other masters.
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
