package datadir

import (
	"os"
	"sync/atomic"
)

// writebackChunkBytes is the granularity at which writeback of a large file is started.
const writebackChunkBytes = 1 << 20

// WriteBehind starts writeback of a file while the file grows. Otherwise the kernel accumulates
// dirty pages up to a tenth of the memory and then writes them all together, which blocks fsyncs of
// the log for a second. WriteBehind does not make anything durable. The zero value is ready for an
// empty file.
type WriteBehind struct {
	startedUpTo int64 // writeback has started for the bytes before this offset
	busy        atomic.Bool
}

// NotifySize reports the file's current size, and starts writeback of its new chunks without
// waiting for the disk. It is not safe for concurrent use.
func (w *WriteBehind) NotifySize(f *os.File, size int64) {
	from, to := w.startedUpTo, size-size%writebackChunkBytes // exclude the page that is still being filled
	if to <= from || !w.busy.CompareAndSwap(false, true) {
		return
	}
	w.startedUpTo = to
	go func() { // Not awaited, because the disk may hang. Closing the file stops the goroutine.
		defer w.busy.Store(false)
		startWriteback(f, from, to-from)
	}()
}
