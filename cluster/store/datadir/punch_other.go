//go:build !linux

package datadir

import (
	"errors"
	"iter"
)

// PunchHoles always fails, because other systems cannot punch holes at arbitrary offsets.
func (*Spool) PunchHoles(int, iter.Seq2[int64, int64]) error { return errors.ErrUnsupported }
