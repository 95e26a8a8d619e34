package record

import (
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// RetainedBytes returns the bytes that a finished task counts towards its queue's retain_bytes.
func (t *Task) RetainedBytes() int64 {
	n := len(t.Result) + len(t.Error) + len(t.Kind) + len(t.RequestID)
	for i := range t.Ended {
		n += len(t.Ended[i].Error)
	}
	if t.Extras != nil {
		n += t.Extras.retainedBytes()
	}
	if t.Target() == nil { // else it is counted with its broadcast
		n += len(t.Payload)
	}
	return int64(n)
}

// retainedBytes is the part of Task.RetainedBytes that the extras add.
func (x *TaskExtras) retainedBytes() int {
	n := 16 * len(x.After)
	for _, label := range x.Labels {
		n += len(label.Key) + len(label.Value)
	}
	if x.Trace != nil {
		n += len(x.Trace.Parent) + len(x.Trace.State)
	}
	if x.Plain() {
		return n
	}
	for _, specs := range [][]*fsmpb.TaskSpec{x.OnSuccess, x.OnDead} {
		for _, s := range specs {
			n += proto.Size(s)
		}
	}
	for i := range x.Superseded {
		n += len(x.Superseded[i].Result)
	}
	if x.Steps != nil {
		n += x.Steps.bytes
	}
	return n
}

// ExtraBytes returns the size of t's history, callbacks and input blobs. With the payload, that counts towards its
// queue's max_bytes.
func (t *Task) ExtraBytes() int64 {
	if t.Extras == nil {
		return 0
	}
	return int64(t.Steps().bytes) + int64(t.Extras.FollowUpBytes) + t.Steps().blobBytes + InputBlobBytes(t.Extras.Blobs)
}

// LiveExtraBytes returns ExtraBytes while t is unfinished, and otherwise 0.
func (t *Task) LiveExtraBytes() int64 {
	if !t.Unfinished() {
		return 0
	}
	return t.ExtraBytes()
}

// Size returns the bytes of the steps and open waits, without their blobs.
func (s *Steps) Size() int { return s.bytes }

// BlobBytes returns the size of the blobs that the steps own.
func (s *Steps) BlobBytes() int64 { return s.blobBytes }

// Size returns the bytes that a step adds to Steps.Size.
func (s *Step) Size() int {
	return len(s.Name) + len(s.Result) + len(s.Blob) + len(s.ContentType) + len(s.Error) + len(s.Sender) + len(s.RequestID)
}

// size returns the bytes that an open wait adds to Steps.Size. Waits from before level 4 add nothing.
func (w *Wait) size() int {
	if w.Fence == 0 {
		return 0
	}
	return len(w.Name) + len(w.Group)
}

const (
	// The approximate memory of a Task without its payload, of its TaskExtras, and of its RareExtras.
	taskBytes   = 256
	extrasBytes = 256
	rareBytes   = 384
	// maxPackedParts is how many steps, waits and parents a packed task may have. Each of them causes a read, and each read
	// would decode them all.
	maxPackedParts = 64
)

// MemorySize estimates the memory of a decoded task. It returns 0 for a task that must not be packed, because it is
// about to change, shares its payload, or is slow to decode.
func (t *Task) MemorySize() int {
	if t.Attempt != &NoAttempt && *t.Attempt != NoAttempt {
		return 0
	}
	n := taskBytes + len(t.Payload) + len(t.Result)
	if t.Extras == nil || t.Extras.shared != 0 {
		return n
	}
	n += extrasBytes
	if t.Extras.Plain() {
		return n
	}
	s := t.Steps()
	if t.Broadcast() != nil || t.Target() != nil || len(s.Done)+len(s.Waits)+len(s.Calls)+len(t.Extras.After) > maxPackedParts {
		return 0
	}
	return n + rareBytes + s.bytes
}
