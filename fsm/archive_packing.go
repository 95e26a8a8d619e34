package fsm

import "github.com/taskraft/taskraft/fsm/internal/packed"

// The archive stores a task as the table's blocks do: a head, and the payload apart from it.

// Packer writes the heads of finished tasks. The zero value is ready.
type Packer struct {
	w       packed.HeadWriter
	encoder headEncoder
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
	r      taskReader
	buffer taskBuffer
}

// Task returns nil if the head is malformed. The task is valid until the next call: see Task.Detach.
func (u *Unpacker) Task(id uint64, head, payload []byte) *Task {
	if len(payload) == 0 {
		payload = nil
	}
	return u.r.unpack(id, head, payload, &u.buffer)
}

// WithoutPayload returns a copy of t without the application's data: payloads, results and steps.
func (t *Task) WithoutPayload() *Task {
	c := *t
	c.Payload, c.submittedHash = nil, 0
	if len(c.Result) > 0 {
		c.editResultFields().Result = nil
	}
	if x := c.Extras; !x.Plain() && !x.isOrdinary() {
		x = c.editExtras()
		x.Steps, x.Superseded, x.OnSuccess, x.OnDead, x.Blobs = nil, nil, nil, nil, nil
	}
	return &c
}
