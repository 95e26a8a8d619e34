package spill

import (
	"io"

	"golang.org/x/sys/unix"
)

// Prefetch has the kernel read the first bytes of a piece into its cache, and does not wait for them.
func Prefetch(of io.ReaderAt, size int64) {
	of.(*piece).visit(span{0, size}, func(e extent) {
		if f, ok := e.file.(interface{ Fd() uintptr }); ok {
			_ = unix.Fadvise(int(f.Fd()), e.at, e.size, unix.FADV_WILLNEED) // only speed depends on it
		}
	})
}
