package fsm

import (
	"github.com/taskraft/taskraft/fsm/internal/packed"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// taskBufferPool is reusable memory for packed tasks that are decoded only to be removed or to become
// ready. Under load that happens to every task, and only the events of the current entry refer to
// the decoded tasks.
type taskBufferPool struct {
	buffers      []*record.Buffer
	buffersInUse int
	unpacker     record.Unpacker

	removedTaskRefs []packed.Held[Task] // for the events of removed tasks
}

const (
	maxPooledTaskBuffers = MaxTransitions
	// removedTasksPerAllocation is the capacity of each array that hold allocates.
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

// newRemovedTaskRef keeps a task that is about to be removed readable, for its event.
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
