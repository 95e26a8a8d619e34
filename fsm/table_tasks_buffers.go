package fsm

import "slices"

// trimBuffers is the memory into which packed tasks are read only to be removed. Under load that happens
// to every task, and nothing keeps them but the events of that entry.
type trimBuffers struct {
	all  []*taskBuffer
	used int
}

const maxTrimBuffers = 1024

// read is Get for a task that is valid until the next entry is applied.
func (b *trimBuffers) read(tasks *taskTable, id uint64) *Task {
	if b.used == len(b.all) && b.used < maxTrimBuffers {
		b.all = append(b.all, new(taskBuffer))
	}
	r := &tasks.packer.reader
	if b.used < len(b.all) {
		r.into = b.all[b.used]
	}
	t, _ := tasks.Get(id)
	if r.into != nil && t == &r.into.Task {
		b.used++
	}
	r.into = nil
	return t
}

// reset takes the buffers back. Their payloads would keep blocks in memory.
func (b *trimBuffers) reset() {
	for _, buffer := range b.all[:b.used] {
		buffer.Task = Task{}
	}
	b.used = 0
}

// Detach returns the task of a TaskTrimmed event for keeping.
func (t *Task) Detach() *Task {
	c := *t
	c.Ended = slices.Clone(t.Ended)
	if t.target() == nil { // else its broadcast and the other targets have the same
		c.Payload = slices.Clone(t.Payload)
	}
	if !t.Extras.KeyAtMost() {
		x := c.editExtras()
		if x.Labels = slices.Clone(x.Labels); x.Trace != nil {
			x.Trace = &Trace{slices.Clone(x.Trace.Parent), x.Trace.State}
		}
	}
	return &c
}
