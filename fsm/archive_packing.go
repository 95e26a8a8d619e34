package fsm

import (
	"github.com/taskraft/taskraft/fsm/internal/packed"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// The archive stores a task in the same form as packed blocks do: as a head, which encodes its
// fields, and a separate payload.

// Packer encodes a finished task for the archive. It writes only the task's head, which consists of
// all fields except the id and the payload. The zero value is ready to use.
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

// Unpacker rebuilds a task from its id, its payload, and the other fields that a Packer has encoded
// (the head). The zero value is ready to use.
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
