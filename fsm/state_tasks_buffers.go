package fsm

import (
	"github.com/taskraft/taskraft/fsm/internal/packed"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// taskBufferPool provides reusable memory for tasks that are decoded from storage blocks only to be
// removed or to become ready. Under load, every task is decoded for those reasons. The memory can
// be reused for the next log entry, because only the events of the current entry refer to the
// decoded tasks.
type taskBufferPool struct {
	buffers      []*record.Buffer
	buffersInUse int
	unpacker     record.Unpacker

	// removedTaskRefs holds the references through which events can still read tasks that were
	// removed.
	removedTaskRefs []packed.Held[Task]
}

const (
	maxPooledTaskBuffers = MaxTransitions
	// removedTasksPerAllocation is how many references to removed tasks are allocated at a time.
	removedTasksPerAllocation = 32
)

// readTaskWithoutPayload returns a task without its payload. The task is valid only until the next entry is applied.
func (b *taskBufferPool) readTaskWithoutPayload(tasks taskTable, id uint64) *Task {
	return tasks.ReadWith(b, id, packed.WithoutPayload)
}

// Decode implements packed.Decoder with the next free buffer.
func (b *taskBufferPool) Decode(id uint64, head, payload []byte, _ int) *Task {
	return b.unpacker.Unpack(id, head, payload, b.next())
}

// next returns a free buffer.
func (b *taskBufferPool) next() *record.Buffer {
	if b.buffersInUse == maxPooledTaskBuffers {
		return new(record.Buffer)
	}
	if b.buffersInUse == len(b.buffers) {
		b.buffers = append(b.buffers, new(record.Buffer))
	}
	b.buffersInUse++
	return b.buffers[b.buffersInUse-1]
}

// newRemovedTaskRef returns a reference through which a task can still be read after its removal.
// Call it before the task is removed. The event that reports the removal carries the reference.
func (b *taskBufferPool) newRemovedTaskRef(tasks taskTable, id uint64) *packed.Held[Task] {
	if len(b.removedTaskRefs) == cap(b.removedTaskRefs) {
		b.removedTaskRefs = make([]packed.Held[Task], 0, removedTasksPerAllocation)
	}
	b.removedTaskRefs = append(b.removedTaskRefs, tasks.Hold(id))
	return &b.removedTaskRefs[len(b.removedTaskRefs)-1]
}

// reset makes all buffers free again.
func (b *taskBufferPool) reset() {
	for _, buffer := range b.buffers[:b.buffersInUse] {
		buffer.Task = Task{}
	}
	b.buffersInUse = 0
}
