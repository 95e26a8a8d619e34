package fsm

import (
	"github.com/taskraft/taskraft/fsm/internal/packed"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// entryBuffers is reusable memory for packed tasks that are decoded only to be removed or to become
// ready. Under load that happens to every task, and only the events of the current entry refer to
// the decoded tasks.
type entryBuffers struct {
	buffers  []*record.Buffer
	used     int
	unpacker record.Unpacker

	held []packed.Held[Task] // for the events of removed tasks
}

const (
	maxEntryBuffers = MaxTransitions
	// removedTasksPerAllocation is the capacity of each array that hold allocates.
	removedTasksPerAllocation = 32
)

// read returns a task without its payload. The task is valid only until the next entry is applied.
func (b *entryBuffers) read(tasks taskTable, id uint64) *Task {
	return tasks.ReadWith(b, id, packed.WithoutPayload)
}

// Decode implements packed.Decoder with the next free buffer.
func (b *entryBuffers) Decode(id uint64, head, payload []byte, _ int) *Task {
	return b.unpacker.Unpack(id, head, payload, b.next())
}

// next returns a free buffer.
func (b *entryBuffers) next() *record.Buffer {
	if b.used == maxEntryBuffers {
		return new(record.Buffer)
	}
	if b.used == len(b.buffers) {
		b.buffers = append(b.buffers, new(record.Buffer))
	}
	b.used++
	return b.buffers[b.used-1]
}

// hold keeps a task that is about to be removed readable, for its event.
func (b *entryBuffers) hold(tasks taskTable, id uint64) *packed.Held[Task] {
	if len(b.held) == cap(b.held) {
		b.held = make([]packed.Held[Task], 0, removedTasksPerAllocation)
	}
	b.held = append(b.held, tasks.Hold(id))
	return &b.held[len(b.held)-1]
}

// reset makes all buffers free again.
func (b *entryBuffers) reset() {
	for _, buffer := range b.buffers[:b.used] {
		buffer.Task = Task{}
	}
	b.used = 0
}
