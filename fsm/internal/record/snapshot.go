package record

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/codec/protofast"
)

// SnapshotEncoder writes the fields of a fsmpb.TaskRecord without building that message, because a
// snapshot can have millions of tasks. Its output is identical to protobuf's.
type SnapshotEncoder struct{ protofast.Writer }

// Task appends all fields of a task.
func (e *SnapshotEncoder) Task(t *Task) {
	e.Number(1, t.ID)
	e.Number(2, uint64(t.Generation))
	e.Number(3, uint64(t.State))
	e.Text(4, t.Queue)
	e.Text(5, t.Kind)
	// A task that a broadcast has created for one worker shares the broadcast's payload, so the
	// payload is stored only with the broadcast.
	if t.Target() == nil {
		e.Blob(6, t.Payload)
	}
	e.Text(7, t.ContentType)
	e.Number(8, protowire.EncodeZigZag(int64(t.Priority)))
	e.Number(9, uint64(t.SubmittedAt))
	e.Number(10, uint64(t.EligibleAt))
	e.Number(11, uint64(t.ExpiresAt))
	e.Number(12, uint64(t.Timeout))
	e.Number(13, uint64(t.MaxAttempts))
	e.Number(14, uint64(t.BackoffBase))
	e.Number(15, uint64(t.BackoffMax))
	e.Number(16, uint64(t.Retain))
	e.Text(17, t.RequestID)
	e.Number(18, uint64(t.Attempts))
	e.Number(19, uint64(t.Failures))
	e.Number(20, uint64(t.Crashes))
	e.Number(21, uint64(t.SoloCrashes))
	e.Number(22, t.Fence)
	e.Number(23, t.Session)
	e.Text(24, t.Worker)
	e.Text(25, t.Boot)
	e.Number(26, uint64(t.StartedAt))
	e.Number(27, uint64(t.Deadline))
	e.Bool(28, t.Solo)
	e.Bool(29, t.Redeemable)
	e.Number(30, uint64(t.StopCause))
	e.Number(31, uint64(t.FinishedAt))
	e.Blob(32, t.Result)
	e.Text(33, t.ResultContentType)
	e.Text(34, t.Error)
	e.Text(35, t.Reason)
	for i := range t.Ended {
		start := e.Open(36)
		e.writeEndedAttempt(&t.Ended[i])
		e.Close(start)
	}
	if t.Extras == nil || t.Extras.hasOnlyKey() {
		e.Text(41, t.ConcurrencyKey())
	} else {
		e.Message(t.Extras.toProto()) // writes the protobuf field numbers 37 to 102
	}
	e.Bool(110, t.SelfFence)
	e.writeOptionsSinceLevel2(t.Options)
	if t.Extras != nil && t.Extras.Steps != nil {
		e.Message(t.Extras.Steps.toProto()) // writes the protobuf field numbers 120 to 125
	}
	e.Bool(127, t.Unconfirmed)
	e.Bool(128, t.Supervised)
	e.Bool(129, t.CutOff)
	e.Bool(130, t.Spared)
}

// writeEndedAttempt appends the fields of a fsmpb.EndedFence.
func (e *SnapshotEncoder) writeEndedAttempt(a *EndedAttempt) {
	e.Number(1, a.Fence)
	e.Text(2, a.Worker)
	e.Text(3, a.Boot)
	e.Number(4, uint64(a.Cause))
	e.Number(5, uint64(a.Verb))
	e.Fixed(6, a.Digest)
	e.Number(7, uint64(a.At))
	e.Text(8, a.Error)
	e.Number(9, uint64(a.StartedAt))
}

// NextTask appends only the fields in which t differs from the previous task, last.
// t.IsContinuationOf(last) must be true.
func (e *SnapshotEncoder) NextTask(t, last *Task) {
	e.Blob(6, t.Payload)
	if t.SubmittedAt != last.SubmittedAt {
		e.Number(9, uint64(t.SubmittedAt))
	}
	e.Bool(111, true)
}

// IsContinuationOf reports whether t's id is last.ID+1, and the two tasks otherwise differ only in
// their payloads and submit times. A snapshot then stores only these two fields of t.
func (t *Task) IsContinuationOf(last *Task) bool {
	return t.ID == last.ID+1 && last.IsAsSubmitted() && t.IsAsSubmitted() && (t.Options == last.Options || *t.Options == *last.Options)
}

// IsAsSubmitted reports whether t is Ready, and has no state other than its options, its payload
// and its submit time.
func (t *Task) IsAsSubmitted() bool {
	return t.State == Ready && t.Generation == 1 && t.Extras == nil && t.RequestID == "" &&
		t.Attempts|t.Failures|t.Crashes|t.SoloCrashes == 0 && len(t.Ended) == 0 && *t.Attempt == NoAttempt && t.isEmptyResult() &&
		t.EligibleAt == t.SubmittedAt && t.SubmittedAt != 0 && t.ExpiresAt == 0
}

// NextFromProto is the inverse of SnapshotEncoder.NextTask.
func NextFromProto(last *Task, r *fsmpb.TaskRecord) *Task {
	t := *last
	t.ID++
	t.Payload = r.Payload
	if r.SubmittedAt != 0 {
		t.SubmittedAt = r.SubmittedAt
		t.EligibleAt = r.SubmittedAt
	}
	return &t
}

// FromProto is the inverse of SnapshotEncoder.Task. The caller decodes the options and the extras, so that tasks can
// share them.
func FromProto(r *fsmpb.TaskRecord, options *Options, extras *TaskExtras) *Task {
	t := &Task{
		ID: r.Id, Generation: r.Generation, State: State(r.State),
		Options: options,
		Attempt: &NoAttempt, ResultFields: &NoResultFields,
		Payload: r.Payload, RequestID: r.RequestId, Extras: extras,
		SubmittedAt: r.SubmittedAt, EligibleAt: r.EligibleAt, ExpiresAt: r.ExpiresAt, FinishedAt: r.FinishedAt,
		Attempts: r.Attempts, Failures: r.Failures, Crashes: r.Crashes, SoloCrashes: r.SoloCrashes,
	}
	if len(r.Result)+len(r.ResultContentType)+len(r.Error)+len(r.Reason) > 0 {
		t.ResultFields = &ResultFields{Result: r.Result, ResultContentType: r.ResultContentType, Error: r.Error, Reason: r.Reason}
	}
	a := Attempt{
		Fence: r.Fence, Session: r.Session, Worker: r.Worker, Boot: r.Boot,
		StartedAt: r.StartedAt, Deadline: r.Deadline, Solo: r.Solo, Redeemable: r.Redeemable,
		StopCause: Cause(r.StopCause), SelfFence: r.SelfFence, Unconfirmed: r.Unconfirmed, Supervised: r.Supervised,
	}
	if a != NoAttempt {
		t.Attempt = &a
	}
	if len(r.Ended) > 0 {
		t.Ended = make([]EndedAttempt, len(r.Ended))
	}
	for i, e := range r.Ended {
		t.Ended[i] = EndedAttempt{
			Fence: e.Fence, Worker: e.Worker, Boot: e.Boot, Cause: Cause(e.Cause),
			Verb: Verb(e.Verb), Digest: e.Digest, At: e.At, Error: e.Error, StartedAt: e.StartedAt,
		}
	}
	return t
}
