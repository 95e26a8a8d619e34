package fsm

import (
	"github.com/taskraft/taskraft/fsm/internal/packed"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// entryBuffers is the memory into which packed tasks are read only to be removed, or to become ready. Under load
// that happens to every task, and nothing keeps them but the events of that entry.
type entryBuffers struct {
	all      []*entryBuffer
	used     int
	unpacker record.Unpacker
}

// entryBuffer holds a task, and its packed head for the archive.
type entryBuffer struct {
	record.Buffer
	head []byte
}

const (
	maxEntryBuffers = MaxTransitions
	maxReusedHead   = 640 // bytes
)

// read returns a task that is valid until the next entry is applied.
func (b *entryBuffers) read(tasks taskTable, id uint64, part packed.Part) *Task {
	return tasks.ReadWith(b, id, part)
}

// Decode implements packed.Decoder with the next free buffer.
func (b *entryBuffers) Decode(id uint64, head, payload []byte, _ int) *Task {
	if b.used == maxEntryBuffers {
		return b.unpacker.Unpack(id, head, payload, nil)
	}
	if b.used == len(b.all) {
		b.all = append(b.all, new(entryBuffer))
	}
	buffer := b.all[b.used]
	b.used++
	buffer.head = append(buffer.head[:0], head...)
	return b.unpacker.Unpack(id, head, payload, &buffer.Buffer)
}

// headOf returns the packed head of t, if t was read last.
func (b *entryBuffers) headOf(t *Task) *[]byte {
	if b.used == 0 || t != &b.all[b.used-1].Task {
		return nil
	}
	return &b.all[b.used-1].head
}

// reset takes the buffers back. Their payloads would keep blocks in memory.
func (b *entryBuffers) reset() {
	for _, buffer := range b.all[:b.used] {
		if buffer.Task = (Task{}); cap(buffer.head) > maxReusedHead {
			buffer.head = nil
		}
	}
	b.used = 0
}
