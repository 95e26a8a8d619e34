package fsm

import (
	"github.com/taskraft/taskraft/fsm/internal/packed"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// taskTable holds the tasks by id.
type taskTable = packed.Store[Task]

// taskFormat implements packed.Format for tasks.
type taskFormat struct{}

func (taskFormat) MemorySize(t *Task) int { return t.MemorySize() }

func (taskFormat) IsLong(t *Task) bool { return t.IsLong() }

func (taskFormat) Class(t *Task) packed.Class {
	if t.State.Terminal() {
		return packed.Finished
	}
	return packed.Waiting
}

// IsSimple reports whether the task is in no index that the index cache omits. Only such a task can
// be covered by the cache, so that a restart need not decode it.
func (taskFormat) IsSimple(t *Task) bool {
	return t.Extras.IsPlain() && t.ConcurrencyKey() == "" && t.Fence == 0 && t.State != Dead
}

// Outline returns the task's options if they suffice to make the task ready without reading its
// record. That is the case for a small task without special features that has done nothing but wait
// for its start time. For any other task it returns nil.
func (taskFormat) Outline(t *Task) any {
	if t.State != Scheduled || !t.Extras.IsPlain() || t.ConcurrencyKey() != "" || len(t.Payload) >= bytesPerTransition {
		return nil
	}
	if like := newMinimalDelayedTask(t.ID, t.EligibleAt, t.Options); like.HashChanging() != t.HashChanging() {
		return nil
	}
	return t.Options
}

func (taskFormat) Payload(t *Task) []byte { return t.Payload }

func (taskFormat) NewEncoder() packed.Encoder[Task] { return new(record.Packer) }
func (taskFormat) NewDecoder() packed.Decoder[Task] { return new(taskDecoder) }

// taskDecoder implements packed.Decoder for tasks.
type taskDecoder struct {
	unpacker            record.Unpacker
	reusableTaskBuffers []record.Buffer
}

func (d *taskDecoder) Decode(id uint64, head, payload []byte, buffer int) *Task {
	if buffer == packed.NoBuffer {
		return d.unpacker.Unpack(id, head, payload, nil)
	}
	// Allocate a new array without copying. Tasks that were decoded earlier stay valid, because
	// they still point into the old array.
	if buffer >= len(d.reusableTaskBuffers) {
		d.reusableTaskBuffers = make([]record.Buffer, max(2*buffer, 1))
	}
	return d.unpacker.Unpack(id, head, payload, &d.reusableTaskBuffers[buffer])
}
