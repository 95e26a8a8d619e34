//go:build !linux

package spill

import "io"

// Prefetch does nothing on this system.
func Prefetch(io.ReaderAt, int64) {}
