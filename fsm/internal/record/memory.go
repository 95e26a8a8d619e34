package record

import (
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

const (
	// The approximate memory of a Task without its payload, of its TaskExtras, and of its RareExtras.
	taskStructBytes       = 256
	taskExtrasStructBytes = 256
	rareExtrasStructBytes = 384
	// These constants estimate the memory of the parts of a task. The estimate for a recorded step
	// includes the Wait that the step has completed.
	bytesPerRecordedStep = 320
	bytesPerPendingWait  = 128
	bytesPerEndedAttempt = 96
	bytesPerSuperseded   = 80
	bytesPerDependency   = 16
	bytesPerLabel        = 32
	bytesPerCallback     = 512
	bytesPerAttachment   = 16

	// manyStepsOrDependenciesThreshold is the total number of steps, pending waits and dependencies
	// above which Task.IsLong reports true.
	manyStepsOrDependenciesThreshold = 64
)

// MemorySize is HeapBytes for a task that may be packed into a block, and otherwise 0:
//   - A task with a current attempt is about to change.
//   - A broadcast and its per-worker tasks share one payload.
func (t *Task) MemorySize() int {
	if t.Attempt != &NoAttempt && *t.Attempt != NoAttempt {
		return 0
	}
	if !t.Extras.IsPlain() && (t.Broadcast() != nil || t.Target() != nil) {
		return 0
	}
	return t.HeapBytes()
}

// HeapBytes estimates the memory of a decoded task, without the parts that it shares with other tasks.
// Every limit on the memory of decoded tasks starts from it.
func (t *Task) HeapBytes() int {
	n := taskStructBytes + len(t.Payload) + len(t.RequestID)
	n += len(t.Result) + len(t.ResultContentType) + len(t.Error) + len(t.Reason)
	for i := range t.Ended {
		e := &t.Ended[i]
		n += bytesPerEndedAttempt + len(e.Worker) + len(e.Boot) + len(e.Error)
	}
	x := t.Extras
	if x == nil || x.sharedNumber != 0 {
		return n
	}
	n += taskExtrasStructBytes + len(x.ConcurrencyKey) + labelBytes(x.Labels)
	if x.Trace != nil {
		n += len(x.Trace.Parent) + len(x.Trace.State)
	}
	if x.IsPlain() {
		return n
	}
	return n + x.RareExtras.heapBytes() + t.Steps().MemorySize()
}

// heapBytes leaves out the steps, and the fields of broadcasts.
func (x *RareExtras) heapBytes() int {
	n := rareExtrasStructBytes + len(x.UniqueKey) + len(x.KeyQueue) + len(x.Schedule) + len(x.CancelSignal)
	n += labelBytes(x.Require) + len(x.pool)
	for _, need := range x.Needs {
		n += bytesPerLabel + len(need.Name)
	}
	n += bytesPerDependency*len(x.After) + 8*len(x.Avoids)
	n += callbackHeapBytes(x.OnSuccess) + callbackHeapBytes(x.OnDead) + callbackHeapBytes(x.FollowUp)
	for i := range x.Superseded {
		n += bytesPerSuperseded + len(x.Superseded[i].Worker) + len(x.Superseded[i].Result)
	}
	if x.FanOut != nil {
		n += len(x.FanOut.Group)
	}
	n += len(x.Trigger.GetReason()) + len(x.Trigger.GetKind()) + len(x.Trigger.GetRequestId())
	n += len(x.Deferral.GetWhat().GetQueue()) + len(x.LastProgress.GetMessage())
	n += len(x.Blobs.GetPayload()) + len(x.Blobs.GetResult())
	for _, ref := range x.Blobs.GetAttachments() {
		n += bytesPerAttachment + len(ref)
	}
	return n
}

func labelBytes(labels []Label) (n int) {
	for _, label := range labels {
		n += bytesPerLabel + len(label.Key) + len(label.Value)
	}
	return n
}

func callbackHeapBytes(specs []*fsmpb.TaskSpec) (n int) {
	for _, spec := range specs {
		n += bytesPerCallback + proto.Size(spec)
	}
	return n
}

// MemorySize estimates the memory of a decoded history.
func (s *Steps) MemorySize() int {
	return s.sizeBytes + bytesPerRecordedStep*len(s.Done) + bytesPerPendingWait*(len(s.Waits)+len(s.Calls))
}

// IsLong reports whether t has a large total number of steps, pending waits and dependencies. The
// state machine may read t once for each of these. Storing such a task in encoded form would be
// costly, because every read would decode it.
func (t *Task) IsLong() bool {
	return !t.Extras.IsPlain() && t.Steps().Len()+len(t.Extras.After) > manyStepsOrDependenciesThreshold
}
