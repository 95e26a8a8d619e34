package fsm

import (
	"github.com/taskraft/taskraft/fsm/internal/packed"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// entryBuffers is the memory of packed tasks that are needed only to be removed, or to become ready. Under load
// that happens to every task, and nothing keeps them but the events of that entry.
type entryBuffers struct {
	buffers  []*record.Buffer
	used     int
	unpacker record.Unpacker

	held []packed.Held[Task] // for the events of removed tasks
}

const (
	maxEntryBuffers   = MaxTransitions
	heldPerAllocation = 32
)

// read returns a task without its payload, which is valid until the next entry is applied.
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

// hold keeps the record of a task that is about to be removed.
func (b *entryBuffers) hold(tasks taskTable, id uint64) *packed.Held[Task] {
	if len(b.held) == cap(b.held) {
		b.held = make([]packed.Held[Task], 0, heldPerAllocation)
	}
	b.held = append(b.held, tasks.Hold(id))
	return &b.held[len(b.held)-1]
}

// reset takes the buffers back.
func (b *entryBuffers) reset() {
	for _, buffer := range b.buffers[:b.used] {
		buffer.Task = Task{}
	}
	b.used = 0
}
