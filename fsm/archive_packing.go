package fsm

import (
	"github.com/taskraft/taskraft/fsm/internal/packed"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// The archive stores a task as the table's blocks do: a head, and the payload apart from it.

// Packer writes the heads of finished tasks. The zero value is ready.
type Packer struct {
	w       packed.HeadWriter
	encoder record.Packer
}

// AppendHead appends all that t has but its id and its payload.
func (p *Packer) AppendHead(b []byte, t *Task) []byte {
	p.w.Buf = b
	p.encoder.AppendHead(&p.w, t)
	b, p.w.Buf = p.w.Buf, nil
	return b
}

// Unpacker reads what a Packer has written. The zero value is ready.
type Unpacker struct {
	r      record.Unpacker
	buffer record.Buffer
}

// Task returns nil if the head is malformed. The task is valid until the next call: see Task.Detach.
func (u *Unpacker) Task(id uint64, head, payload []byte) *Task {
	if len(payload) == 0 {
		payload = nil
	}
	return u.r.Unpack(id, head, payload, &u.buffer)
}
