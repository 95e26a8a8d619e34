package spill

import (
	"io"

	"golang.org/x/sys/unix"
)

// Prefetch starts readahead of the first size bytes of a piece. It does not wait for the data.
func Prefetch(r io.ReaderAt, size int64) {
	r.(*piece).forEachExtent(byteRange{0, size}, func(e extent) {
		if f, ok := e.file.(interface{ Fd() uintptr }); ok {
			_ = unix.Fadvise(int(f.Fd()), e.offset, e.size, unix.FADV_WILLNEED) // a failed hint only costs speed
		}
	})
}
