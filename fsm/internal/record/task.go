package record

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/base"
)

// Task is one unit of work. A stored task is immutable, and so is everything that it points to.
// Times are Unix nanoseconds of the state machine's clock, durations are nanoseconds, and zero
// means not set.
//
// Every change copies the struct. Fields that most tasks share, or do not use while they wait, are
// therefore behind pointers.
type Task struct {
	ID         uint64
	Generation uint32 // starts at 1; a manual retry increments it
	State      State

	*Options      // shared by the tasks of a queue that have equal options
	*Attempt      // never nil; &NoAttempt if the task has none
	*ResultFields // never nil; &NoResultFields if the task has none

	Payload   []byte
	RequestID string
	Extras    *TaskExtras // nil for most tasks

	SubmittedAt int64
	// EligibleAt is the time from which the task may start. It orders the tasks of equal priority.
	// A worker's crash does not change it, so the task returns to its old place in the queue.
	EligibleAt int64
	ExpiresAt  int64
	FinishedAt int64

	Attempts    uint32 // how often the task was assigned to a worker since its submit or last manual retry
	Failures    uint32 // failures and timeouts, limited by MaxAttempts
	Crashes     uint32 // how often a worker's session was lost during an attempt
	SoloCrashes uint32 // crashes while the task ran alone in its session

	Ended []EndedAttempt // oldest first, at most KeepEnded

	// stableFieldsHash caches the hash of the fields that state transitions do not change, such as
	// the payload. Removing a task therefore need not read its payload.
	stableFieldsHash base.Hash
}

// Absent is the placeholder for the old version of a new task, and for the new version of a removed
// task, when indexes are updated. Its state is 0.
var Absent = Task{Options: new(Options), Attempt: &NoAttempt, ResultFields: &NoResultFields}

// ResultFields holds the report of a task's last attempt, and the reason for the task's state. Use
// Task.EditResultFields to change it.
type ResultFields struct {
	Result            []byte
	ResultContentType string
	Error             string
	Reason            string // why the task is Dead, Cancelled or Stopping
}

// NoResultFields is shared by all tasks without a result. It must not be changed.
var NoResultFields ResultFields

// isEmptyResult reports whether all fields are empty.
func (f *ResultFields) isEmptyResult() bool {
	return f == &NoResultFields || len(f.Result)+len(f.ResultContentType)+len(f.Error)+len(f.Reason) == 0
}

// EditResultFields replaces t's result fields with a copy, which the caller may change. t must be a
// mutable copy of the stored task.
func (t *Task) EditResultFields() *ResultFields {
	f := *t.ResultFields
	t.ResultFields = &f
	return &f
}

// SetReason sets the reason for t's state. t must be a mutable copy of the stored task.
func (t *Task) SetReason(reason string) {
	if t.Reason != reason {
		t.EditResultFields().Reason = reason
	}
}

// SetResult sets t's result. ref refers to the blob of a large result, and is otherwise empty. t
// must be a mutable copy of the stored task.
func (t *Task) SetResult(f *ResultFields, ref string) {
	t.ResultFields = f
	if b := t.Blobs(); b.GetResult() != ref {
		t.EditExtras().Blobs = NewBlobs(b.GetPayload(), ref, b.GetAttachments())
	}
}

// Unfinished reports whether t is neither finished nor Absent.
func (t *Task) Unfinished() bool { return t.State != 0 && !t.State.Terminal() }

// IsPending reports whether t is Scheduled or Ready.
func (t *Task) IsPending() bool { return t.State == Scheduled || t.State == Ready }

// IsHeldBySession reports whether t occupies a slot of a worker's session. It is false for a
// broadcast, which is Running while its per-worker tasks run, but has no session itself.
func (t *Task) IsHeldBySession() bool {
	return (t.State == Running || t.State == Stopping) && t.Session != 0
}

// Cancelling reports whether t was cancelled or killed, but has yet to stop or to compensate.
func (t *Task) Cancelling() bool {
	return (t.State == Stopping && t.StopCause == CauseCancelled) || t.IsCompensating()
}

// HasStarted reports whether t has started since its submit or its last manual retry. A broadcast
// counts as started once the workers that should run it have been selected.
func (t *Task) HasStarted() bool {
	b := t.Broadcast()
	return t.Attempts > 0 || (b != nil && b.Until != 0)
}

// Detach returns a copy of t that shares no reusable memory with it. Use it to keep a task that was decoded into a
// Buffer.
func (t *Task) Detach() *Task {
	c := *t
	c.Ended = slices.Clone(t.Ended)
	// A task that a broadcast has created for one worker shares the broadcast's payload, which
	// needs no copy.
	if t.Target() == nil {
		c.Payload = slices.Clone(t.Payload)
	}
	if t.Extras != nil && t.Extras.sharedNumber == 0 {
		x := new(*t.Extras)
		c.Extras = x
		if !x.IsPlain() {
			x.RareExtras = new(*x.RareExtras)
		}
		x.Labels = slices.Clone(x.Labels)
		if x.Trace != nil {
			x.Trace = &Trace{slices.Clone(x.Trace.Parent), x.Trace.State}
		}
	}
	return &c
}

// WithoutPayload returns a copy of t without the application's data: payloads, results and steps.
func (t *Task) WithoutPayload() *Task {
	c := *t
	c.Payload = nil
	c.stableFieldsHash = 0
	if len(c.Result) > 0 {
		c.EditResultFields().Result = nil
	}
	if x := c.Extras; !x.IsPlain() && !x.fitsFixedLayout() {
		x = c.EditExtras()
		x.Steps = nil
		x.Superseded = nil
		x.OnSuccess = nil
		x.OnDead = nil
		x.FollowUp, x.OwedFollowUps = nil, 0
		x.Blobs = nil
	}
	return &c
}
