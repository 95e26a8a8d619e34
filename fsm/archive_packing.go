package fsm

import (
	"github.com/taskraft/taskraft/fsm/internal/packed"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// The archive stores a task in two parts: the payload, and an encoding of the other fields, which
// is called the head. The state machine's own task store uses the same format.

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

// Unpacker decodes an archived task. It takes the task's id, its payload, and the encoding of its
// other fields that Packer.AppendHead has written. The zero value is ready to use.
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
