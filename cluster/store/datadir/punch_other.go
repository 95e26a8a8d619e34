//go:build !linux

package datadir

import (
	"errors"
	"iter"
)

// PunchHoles fails: other systems cannot punch holes at any offset.
func (*Spool) PunchHoles(int, iter.Seq2[int64, int64]) error { return errors.ErrUnsupported }
