package fsm

import "slices"

// entryBuffers is the memory into which packed tasks are read only to be removed, or to become ready. Under load
// that happens to every task, and nothing keeps them but the events of that entry.
type entryBuffers struct {
	all  []*taskBuffer
	used int
}

const maxEntryBuffers = MaxTransitions

// read is store.read for a task that is valid until the next entry is applied.
func (b *entryBuffers) read(tasks *taskTable, id uint64, part itemPart) *Task {
	if b.used == len(b.all) && b.used < maxEntryBuffers {
		b.all = append(b.all, &taskBuffer{keepsHead: true})
	}
	r := &tasks.packer.reader
	if b.used < len(b.all) {
		r.into = b.all[b.used]
	}
	t := tasks.read(id, part)
	if r.into != nil && t == &r.into.Task {
		b.used++
	}
	r.into = nil
	return t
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
		if buffer.Task = (Task{}); cap(buffer.head) > 2*leastRead {
			buffer.head = nil
		}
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
	if t.Extras != nil && t.Extras.shared == 0 {
		x := new(*t.Extras)
		if c.Extras = x; !x.Plain() {
			x.RareExtras = new(*x.RareExtras)
		}
		if x.Labels = slices.Clone(x.Labels); x.Trace != nil {
			x.Trace = &Trace{slices.Clone(x.Trace.Parent), x.Trace.State}
		}
	}
	return &c
}
