package spill

import (
	"io"

	"golang.org/x/sys/unix"
)

// Prefetch has the kernel read the first bytes of a piece into its cache, and does not wait for them.
func Prefetch(r io.ReaderAt, size int64) {
	r.(*piece).forEachExtent(byteRange{0, size}, func(e extent) {
		if f, ok := e.file.(interface{ Fd() uintptr }); ok {
			_ = unix.Fadvise(int(f.Fd()), e.offset, e.size, unix.FADV_WILLNEED) // only speed depends on it
		}
	})
}
