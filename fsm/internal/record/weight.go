package record

import (
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Weight is the size in bytes of the application's data in a task: its payload, result, steps,
// signals and files. Queue limits, retention and spilling are all based on it, so they count this
// data whether it is inline or in blobs (S50).
type Weight struct {
	Inline int64 // bytes that are stored in the task, and not in blobs
	Large  int64 // bytes in the blobs that the task owns
	Result int64 // the size of the result, which Inline or Large also includes
}

// Total returns the size of all data, wherever it is stored.
func (w Weight) Total() int64 { return w.Inline + w.Large }

// Weight returns the size of t's application data. Its cost does not depend on the length of the
// history.
func (t *Task) Weight() Weight {
	w := Weight{Inline: int64(len(t.Payload) + len(t.Result)), Result: int64(len(t.Result))}
	if t.Extras.IsPlain() {
		return w
	}
	s := t.Steps()
	largeResult := BlobSize(t.Extras.Blobs.GetResult())
	w.Inline += int64(s.sizeBytes)
	w.Large = InputBlobBytes(t.Extras.Blobs) + largeResult + s.blobBytes + s.childBlobBytes
	w.Result += largeResult
	return w
}

// CallbackBytes returns the size that the payloads of t's callbacks had when it was submitted.
func (t *Task) CallbackBytes() int64 {
	if t.Extras.IsPlain() {
		return 0
	}
	return int64(t.Extras.FollowUpBytes)
}

// RecordBytes returns the size of a finished task's record without its blobs. That is the size of
// its inline payload, result and steps, plus its errors, keys, labels and remaining callbacks.
func (t *Task) RecordBytes() int64 {
	n := len(t.Error) + len(t.Kind) + len(t.RequestID)
	for i := range t.Ended {
		n += len(t.Ended[i].Error)
	}
	if t.Extras != nil {
		n += t.Extras.recordBytes()
	}
	// A task that a broadcast has created for one worker shares the broadcast's payload. That
	// payload counts only towards the broadcast's size.
	if t.Target() != nil {
		n -= len(t.Payload)
	}
	return t.Weight().Inline + int64(n)
}

// recordBytes returns how much x adds to Task.RecordBytes. It leaves out the steps, which
// Task.Weight already counts.
func (x *TaskExtras) recordBytes() int {
	n := 16 * len(x.After)
	for _, label := range x.Labels {
		n += len(label.Key) + len(label.Value)
	}
	if x.Trace != nil {
		n += len(x.Trace.Parent) + len(x.Trace.State)
	}
	if x.IsPlain() {
		return n
	}
	for _, specs := range [][]*fsmpb.TaskSpec{x.OnSuccess, x.OnDead, x.FollowUp} {
		for _, s := range specs {
			n += proto.Size(s)
		}
	}
	for i := range x.Superseded {
		n += len(x.Superseded[i].Result)
	}
	return n
}
