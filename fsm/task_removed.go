package fsm

import "github.com/taskraft/taskraft/fsm/internal/packed"

// Removed is a handle to the complete record of a task that has been removed from the state.
// Creating it does not read the record. It is immutable, and independent of the Machine. It pins
// some of the state's memory or files, so do not retain it for long.
type Removed struct{ recordHandle packed.Held[Task] }

// Removed returns a handle to the record of the task that retention has removed. e must be a
// TaskTrimmed event.
func (e *Event) Removed() Removed {
	if e.removedTaskRecord == nil {
		return Removed{packed.HoldRecord(e.Task)}
	}
	return Removed{*e.removedTaskRecord}
}

// RemovedReader reads removed tasks, which is fastest in the order of their removal. It is not safe
// for concurrent use. The zero value is ready for use.
type RemovedReader struct {
	reader  packed.HeldReader[Task]
	decoder taskDecoder
}

// Read returns a removed task, and may have to read it from disk. head, if not nil, is the task's
// encoding without its id and payload, as Packer.AppendHead would write it. t and head are valid
// only until the next call. Use Task.Detach to retain the task.
func (r *RemovedReader) Read(removed Removed) (t *Task, head []byte, err error) {
	return r.reader.Read(removed.recordHandle, &r.decoder)
}

// Release drops the reader's references to the state's memory and files. The reader can be used
// again.
func (r *RemovedReader) Release() {
	r.reader.Release()
	clear(r.decoder.reusableTaskBuffers)
}
