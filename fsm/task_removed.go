package fsm

import "github.com/taskraft/taskraft/fsm/internal/packed"

// Removed is the whole record of a task that has left the table, not yet read. It is immutable, and does not depend on
// the Machine. It keeps a part of the table's memory or files, so do not keep it for long.
type Removed struct{ held packed.Held[Task] }

// Removed returns the record of a TaskTrimmed event.
func (e *Event) Removed() Removed {
	if e.held == nil {
		return Removed{packed.HoldRecord(e.Task)}
	}
	return Removed{*e.held}
}

// RemovedReader reads removed tasks, for any one goroutine. That is fastest in the order of their removal. The zero value
// is ready for use.
type RemovedReader struct {
	reader  packed.HeldReader[Task]
	decoder taskDecoder
}

// Read returns a task, and may have to read it from disk. head is what Packer.AppendHead would write for it, or nil. Both
// are valid until the next call: see Task.Detach.
func (r *RemovedReader) Read(removed Removed) (t *Task, head []byte, err error) {
	return r.reader.Read(removed.held, &r.decoder)
}

// Release lets go of the table's memory and files. The reader can be used again.
func (r *RemovedReader) Release() {
	r.reader.Release()
	clear(r.decoder.buffers)
}
