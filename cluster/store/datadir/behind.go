package datadir

import (
	"os"
	"sync/atomic"
)

// writebackChunkBytes is how much of a large file the disk is given at a time.
const writebackChunkBytes = 1 << 20

// WriteBehind has a file go to the disk while it grows. Left alone, the kernel collects what is written until
// that is a tenth of the memory and then writes all at once, and for a second the log cannot be synced.
// It makes nothing durable. The zero value is for an empty file.
type WriteBehind struct {
	startedUpTo int64 // what is before it is on its way
	busy        atomic.Bool
}

// NotifySize says how large the file is now, and does not wait for the disk. Calls must not overlap.
func (w *WriteBehind) NotifySize(f *os.File, size int64) {
	from, to := w.startedUpTo, size-size%writebackChunkBytes // not the page that is still being filled
	if to <= from || !w.busy.CompareAndSwap(false, true) {
		return
	}
	w.startedUpTo = to
	go func() { // nobody waits for it: the disk may hang, and a closed file ends it
		defer w.busy.Store(false)
		startWriteback(f, from, to-from)
	}()
}
