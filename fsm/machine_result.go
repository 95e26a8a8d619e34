package fsm

import "github.com/taskraft/taskraft/fsm/internal/packed"

// Applied holds the results and effects of one entry.
type Applied struct {
	Index, Term uint64
	Stamp       int64 // the time in the entry's header; the state machine's clock may be later
	NotLeader   bool  // the header's term differs from the Raft term, so the entry had no effect
	Results     []Result
	Events      []Event // valid until the next entry is applied
	// Values holds the parts of blobs that the entry has added to the archive, in the order of
	// their record numbers.
	Values []ValuePart
}

// Release drops the events and values. They can keep spill files open that the state no longer
// needs, and the next entry reuses the memory of the events.
func (a *Applied) Release() {
	for i := range a.Events {
		a.Events[i].removedTaskRecord = nil
	}
	a.Events = nil
	a.Values = nil
}

// Result is the response to one command.
type Result struct {
	Outcome Outcome // the outcome of the command as a whole
	// Outcomes holds one outcome for each item of a Submit, Complete, Fail, Release, Cancel, Retry
	// or Fire command.
	Outcomes []Outcome
	// IDs holds task ids, which depend on the command:
	//   - Submit returns one id for each spec, in order.
	//   - CommitBatch returns the id of the batch's first task.
	//   - Fire returns one id for each item.
	//   - TriggerSchedule returns the ids of the tasks that it has created.
	IDs []uint64
	// Tasks holds the tasks that an Assign or a poll has assigned to the session. For OpenSession,
	// it holds the session's tasks that the worker did not report as running.
	Tasks []*Task
	// Aborts is set by OpenSession. It holds the fencing tokens that the worker reported as
	// running, but that are no longer valid. The worker must abort those attempts.
	Aborts  []uint64
	Session *Session // the session that OpenSession has opened, or UpdateSession has changed
	// Batch is the id of the batch. It is set by OpenBatch, StageBatch, CommitBatch, CancelBatch,
	// and a Submit that creates a batch.
	Batch uint64
	// Count is the number of tasks that a batch has so far. For CancelBatch and RetryDead, it is
	// the number of matching tasks.
	Count uint64
}

// EventKind identifies the type of change that an Event describes.
type EventKind uint8

// The kinds of events. Each comment names the fields of Event that the kind sets.
const (
	TaskSubmitted EventKind = iota + 1
	// TaskAssigned means that a session has received a task. Fence and Session identify the
	// attempt. If Cause is set, the attempt is not new: it had been lost for that cause, and is now
	// restored.
	TaskAssigned
	TaskReady     // the task is eligible again, or for the first time after a delay
	TaskScheduled // the task has become Scheduled again
	TaskStopping  // Fence, Session: the attempt that must stop; Cause: the reason
	TaskFinished  // the task has reached a terminal state
	// AttemptVoid means that an attempt is no longer valid. Fence and Session identify the attempt,
	// and Cause is the reason.
	AttemptVoid
	SessionOpened
	SessionClosed // Cause: expired, closed, taken over or removed
	QueueChanged
	MemberChanged
	TaskTrimmed
	QueueOpened     // the queue's rate limit has a token again, or a key is no longer blocked
	BatchFinished   // Batch: the batch whose last task has finished
	ScheduleChanged // a schedule was set, paused, resumed or deleted
	WorkerChanged   // an operator drained, undrained or removed the worker; Session: its session, if it has one
	PushChanged     // Name: the address of a push worker that was added or removed
	ReportRefused   // Outcome: the reason for the rejection; Fence: the reported attempt
	BatchAccepted   // Batch: the batch whose tasks exist from now on; ticks may still have to create their records
	BatchCancelled  // Batch: the batch; ticks may still have to cancel some of its tasks
	// SweepStarted means that a bulk operation on tasks has begun, which ticks may have to
	// continue. The command's result has the operation's id and the number of tasks.
	SweepStarted
	DeadRetried     // ticks may have to continue the bulk retry; the result has the number of tasks
	LevelRaised     // the feature level was raised
	QueueRemoved    // the queue was unused or deleted; the next submit creates it again
	LockChanged     // the cluster was locked to TLS, or unlocked
	TokenSet        // Name: the token that was created or changed
	TokenRemoved    // Name: the token that an operator has removed
	TokenExpired    // Name: the token that has expired
	StepRecorded    // Name: the step; Fence: the attempt that ran it, or 0 for a signal
	TaskReplaced    // a submit has replaced the contents of a waiting task
	TaskUpdated     // Changed: the fields that an update or a retry has changed; Name: the task's previous queue
	SessionAwaited  // Session: the session for which a suspended task is reserved
	IssuerSet       // Name: the issuer that was created or changed
	IssuerRemoved   // Name: the issuer that was removed
	ArchivedDeleted // ID: an archived task that was deleted; Name: its queue
	ScheduleDormant // Name: a schedule that no worker of its application declares any more
	ScheduleWoken   // Name: a schedule that is no longer dormant
	ScheduleExpired // Name: a schedule that was deleted after KeepDormant
)

// Event describes a change that an entry has caused. Task is immutable. In TaskReady, TaskScheduled
// and TaskFinished, Fence and Session identify the attempt that has finished with this change, if
// any.
//
// The Task of a TaskTrimmed event is valid only until the next entry is applied. It may have only
// the id, options, state, generation, attempts, finish time, size and rare extras of the record.
// Event.Removed provides the complete record.
type Event struct {
	Kind    EventKind
	Cause   Cause
	Outcome Outcome    // ReportRefused: the reason
	Trim    TrimReason // TaskTrimmed: the reason
	Command int32      // the position in the entry of the command that caused the event
	Task    *Task
	Fence   uint64
	Session uint64
	Batch   uint64 // set in the events of batches
	Name    string // the queue, schedule, worker, master or token that the event is about
	// Try describes the call of a workflow step's function, if the worker has reported it. It is
	// set in StepRecorded events, and in the events of an attempt that failed or timed out during a
	// step.
	Try *StepTry

	// ID and Options are copied from Task for consumers that inspect every event. By the end of a
	// large entry, the task records have left the CPU cache.
	ID      uint64
	Options *Options
	// Ordinary marks the events in the life of a typical task. Such a task is submitted as Ready or
	// becomes due, is assigned once, succeeds in that attempt, and is later removed by retention.
	// Ordinary is not set for the tasks of a batch, a schedule or a broadcast.
	Ordinary bool

	Changed Changed // TaskUpdated: the fields that have changed
	// Due is set in a TaskReady event if the task's start time has come. Task is then valid only
	// until the next entry, and may be missing its payload, request id, submit time, labels and
	// trace.
	Due bool

	// Archived is set in a TaskTrimmed event if the masters must append the task to the archive.
	// The task gets the next record number of its Series.
	Archived       bool
	WithoutPayload bool  // the task is archived without its payload; see Task.WithoutPayload
	ArchiveLimit   int64 // limits how long the task is archived; see Options.ArchiveLimit

	// removedTaskRecord is set in a TaskTrimmed event. It refers to the complete record of the
	// removed task, which Event.Removed returns.
	removedTaskRecord *packed.Held[Task]
}

// StepTry is one call of a step's function. It appears only in events, and is not part of the
// replicated state.
type StepTry struct {
	Step    string // the step's name; empty in StepRecorded, where Event.Name has it
	Elapsed int64  // nanoseconds from the call to the report, or 0 if unknown
}

// fillTaskFields derives e.ID, e.Options and e.Ordinary from e.Task.
func (e *Event) fillTaskFields() {
	t := e.Task
	e.ID, e.Options = t.ID, t.Options
	state, attempts := Succeeded, uint32(1)
	switch {
	case e.Kind == TaskSubmitted, e.Due:
		state, attempts = Ready, 0
	case e.Kind == TaskAssigned && e.Cause == CauseNone:
		state = Running
	case e.Kind == TaskFinished && e.Session != 0, e.Kind == TaskTrimmed:
	default:
		return
	}
	x := t.Extras
	e.Ordinary = t.State == state && t.Attempts == attempts && t.Generation == 1 &&
		(x.IsPlain() || (x.Batch == 0 && x.Schedule == "" && x.Target == nil && x.Broadcast == nil))
}
