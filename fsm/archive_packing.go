package fsm

import (
	"github.com/taskraft/taskraft/fsm/internal/packed"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// The archive stores a task in the same form as packed blocks do: as a head, which encodes its
// fields, and a separate payload.

// Packer encodes the heads of finished tasks. The zero value is ready to use.
type Packer struct {
	w       packed.HeadWriter
	encoder record.Packer
}

// AppendHead appends the encoding of all fields of t except its id and its payload.
func (p *Packer) AppendHead(b []byte, t *Task) []byte {
	p.w.Buf = b
	p.encoder.AppendHead(&p.w, t)
	b, p.w.Buf = p.w.Buf, nil
	return b
}

// Unpacker decodes the heads that a Packer has written. The zero value is ready to use.
type Unpacker struct {
	r      record.Unpacker
	buffer record.Buffer
}

// Task decodes a task, or returns nil if the head is malformed. The task is valid until the next
// call. Use Task.Detach to retain it.
func (u *Unpacker) Task(id uint64, head, payload []byte) *Task {
	if len(payload) == 0 {
		payload = nil
	}
	return u.r.Unpack(id, head, payload, &u.buffer)
}
