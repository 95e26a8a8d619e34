package fsm

import "github.com/taskraft/taskraft/fsm/internal/packed"

// Applied is what one entry did.
type Applied struct {
	Index, Term uint64
	Stamp       int64 // the entry's own time; the table's now may be beyond it
	NotLeader   bool  // header term ≠ raft term: nothing was done
	Results     []Result
	Events      []Event     // valid until the next entry is applied
	Values      []ValuePart // the next records of SeriesValues in the archive
}

// Release drops the events and values. They keep files open that the table no longer needs, and the table uses the memory
// of the events again.
func (a *Applied) Release() {
	for i := range a.Events {
		a.Events[i].held = nil
	}
	a.Events = nil
	a.Values = nil
}

// Result answers one command.
type Result struct {
	Outcome  Outcome   // of the command as a whole
	Outcomes []Outcome // per item, for Submit, Complete, Fail, Release, Cancel, Retry, Fire
	IDs      []uint64  // Submit: task ids in the order of the specs; CommitBatch: the first; Fire: of the items; TriggerSchedule: its tasks
	Tasks    []*Task   // Assign and polls: what the session got; OpenSession: what it holds and did not list
	Aborts   []uint64  // OpenSession: listed fences that have expired
	Session  *Session  // OpenSession, UpdateSession
	Batch    uint64    // Submit of a batch, OpenBatch, StageBatch, CommitBatch, CancelBatch
	Count    uint64    // tasks: of the batch so far; CancelBatch, RetryDead: that match
}

// EventKind is the closed set of changes.
type EventKind uint8

// The kinds of events.
const (
	TaskSubmitted EventKind = iota + 1
	TaskAssigned            // Fence, Session: its attempt; Cause set: the attempt was lost for that cause and is restored
	TaskReady               // became eligible again, or for the first time after a delay
	TaskScheduled           // waits for a time again
	TaskStopping            // Fence, Session: the attempt that must stop; Cause: why
	TaskFinished            // terminal
	AttemptVoid             // Fence, Session: the attempt that no longer counts; Cause: why
	SessionOpened
	SessionClosed // Cause: expired, closed, taken over or removed
	QueueChanged
	MemberChanged
	TaskTrimmed
	QueueOpened     // its rate limit has a token again, or a key is no longer blocked
	BatchFinished   // Batch: its last task has ended
	ScheduleChanged // set, paused, resumed or deleted
	WorkerChanged   // an operator drained, undrained or removed the worker; Session: its session, if it has one
	PushChanged     // Name: the address of a worker that was listed, or is no longer
	ReportRefused   // Outcome: why; Fence: of the reported attempt
	BatchAccepted   // Batch: its tasks exist from now on; ticks may have to create their records
	BatchCancelled  // Batch: ticks may have to cancel the rest
	SweepStarted    // the same; the result has its id and the number of tasks
	DeadRetried     // the same; the result has the number of tasks
	LevelRaised     // the feature level
	QueueRemoved    // nothing used it, or it was deleted; the next submit makes it again
	LockChanged     // masters speak TLS only, or no longer
	TokenSet        // Name: the token that was made or changed
	TokenRemoved    // the same, by an operator
	TokenExpired    // the same, by a tick
	StepRecorded    // Name: the step; Fence: of the attempt that did it, 0 for a signal
	TaskReplaced    // a submit has replaced what the waiting task was
	TaskUpdated     // Changed: what an update or a retry has changed; Name: the queue that it was in
	SessionAwaited  // Session: a parked task is reserved for it
	IssuerSet       // Name: the issuer that was created or changed
	IssuerRemoved   // the same
	ArchivedDeleted // ID: an archived task that was deleted; Name: its queue
)

// Event is a change that an entry caused, as data. Task is frozen. In TaskReady, TaskScheduled and TaskFinished, Fence
// and Session name the attempt that ended by it, if any.
//
// The Task of TaskTrimmed is valid only until the next entry is applied. It may have only the id, options, state,
// generation, attempts, end time, size and rare extras of the record: Event.Removed has all of it.
type Event struct {
	Kind    EventKind
	Cause   Cause
	Outcome Outcome    // ReportRefused
	Trim    TrimReason // TaskTrimmed: why
	Command int32      // by which command of the entry
	Task    *Task
	Fence   uint64
	Session uint64
	Batch   uint64 // of the events of batches
	Name    string // of the queue, schedule, worker, master or token that the event is about
	// Try is set in StepRecorded, and for an attempt that failed or timed out in a step, if the worker has reported it.
	Try *StepTry

	// Of Task, for those who look at every event: by the end of a large entry its records have left the
	// processor's cache.
	ID      uint64
	Options *Options
	// Ordinary is set for what most tasks go through: submitted and ready, due, assigned for the first time,
	// succeeded in that attempt, trimmed after that; without a batch, a schedule or a broadcast.
	Ordinary bool

	Changed Changed // TaskUpdated
	// Due is set in TaskReady if its start time has come. Task is then valid only until the next entry, and may lack its
	// payload, request id, time of submission, labels and trace.
	Due bool

	Archived       bool  // TaskTrimmed: it is the next record of its series in the archive
	WithoutPayload bool  // there; see Task.WithoutPayload
	ArchiveLimit   int64 // there; see Options.ArchiveLimit

	held *packed.Held[Task] // TaskTrimmed: see Removed
}

// StepTry is one call of a step's function. Only events have it: it is no part of the state.
type StepTry struct {
	Step    string // empty in StepRecorded, whose Name has it
	Elapsed int64  // nanoseconds from the call to the report; 0: not known
}

// fillTaskFields fills in what the event says of its task.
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
		(x.IsPlain() || x.Batch == 0 && x.Schedule == "" && x.Target == nil && x.Broadcast == nil)
}
