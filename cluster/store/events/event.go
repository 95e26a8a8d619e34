package events

import (
	"slices"

	"github.com/taskraft/taskraft/fsm"
)

// Type is the kind of change that an event reports.
type Type uint8

// The event types. Their numbers are stored in segment files, so append new types and never reuse a
// number.
const (
	Created   Type = iota + 1 // a task was submitted
	Assigned                  // the task was assigned to a worker
	Resumed                   // a lost worker returned and has the task again; Cause: why it was lost
	Ready                     // the task can start: its time has come, or its parents have finished
	Retried                   // a manual retry restarted a DEAD or CANCELLED task
	Stopping                  // the attempt should stop; see Cause
	Void                      // the attempt was invalidated, together with its fencing token; see Cause
	Completed                 // the task is SUCCEEDED
	Failed                    // an attempt failed, and another follows
	Snoozed                   // an attempt asked to run again later
	Released                  // a worker released the task
	TimedOut                  // an attempt timed out and has stopped, and another follows
	Requeued                  // the worker was lost or closed its session, and another attempt follows; see Cause
	Dead                      // the task is DEAD; Cause: how the last attempt finished
	Cancelled                 // the task is CANCELLED
	Expired                   // the task is CANCELLED, because it did not start within its expires_in
	Trimmed                   // retention removed the task's record
	Deleted                   // the task's record was deleted on request
	Refused                   // a worker's report on an attempt had an invalid fencing token; Outcome: why it was rejected

	SessionOpened
	SessionClosed // a worker's session was closed; Cause: why
	SessionExpired
	WorkerDrained
	WorkerUndrained
	WorkerRemoved

	QueueSet
	QueuePaused
	QueueResumed
	ScheduleSet
	SchedulePaused
	ScheduleResumed
	ScheduleDeleted

	BatchCreated
	BatchCancelled
	BatchFinished
	// SweepStarted reports the start of a bulk operation on tasks. Number is its ID, and Count is
	// the number of tasks selected. Detail is "update" or "retry", or empty for a bulk
	// cancellation.
	SweepStarted
	DeadRetried // dead tasks were retried in bulk; Count: the tasks selected

	MemberSet
	MemberRemoved
	LevelRaised // the cluster's feature level was raised; Number: the new level

	PushAdded   // masters now connect to a worker, instead of the reverse; Detail: its address
	PushRemoved // masters no longer connect to a worker; Detail: its address

	QueueDeleted // Detail: "unused" if the queue was deleted automatically

	Locked // the cluster was switched to accept only TLS
	Unlocked

	TokenSet     // Detail: the token's name, and its permissions if they were set
	TokenRemoved // Detail: the token's name
	TokenExpired // Detail: the token's name

	Parked       // a task waits without a worker; Detail: what it waits for
	StepRecorded // an attempt recorded a step; Detail: the step's name
	Signalled    // a task was sent a signal; Detail: the signal's name

	Replaced // a later submit with the same unique key replaced the waiting task
	Updated  // an update or a retry has changed the task; Detail: the new values

	IssuerSet     // Detail: the issuer's name, and how many rules and keys it has
	IssuerRemoved // Detail: the issuer's name

	typeEnd
)

var typeNames = [typeEnd]string{
	"", "created", "assigned", "resumed", "ready", "retried", "stopping", "void", "completed", "failed", "snoozed", "released",
	"timed_out", "requeued", "dead", "cancelled", "expired", "trimmed", "deleted", "refused",
	"session_opened", "session_closed", "session_expired", "worker_drained", "worker_undrained", "worker_removed",
	"queue_set", "queue_paused", "queue_resumed", "schedule_set", "schedule_paused", "schedule_resumed", "schedule_deleted",
	"batch_created", "batch_cancelled", "batch_finished", "sweep_started", "dead_retried",
	"member_set", "member_removed", "level_raised", "push_added", "push_removed",
	"queue_deleted", "locked", "unlocked", "token_set", "token_removed", "token_expired",
	"parked", "step_recorded", "signalled", "replaced", "updated", "issuer_set", "issuer_removed",
}

// String returns the type's name, as in "completed".
func (t Type) String() string {
	if t < typeEnd {
		return typeNames[t]
	}
	return "unknown"
}

// ParseType returns the type with the given name, or 0 if there is none.
func ParseType(name string) Type { return Type(max(slices.Index(typeNames[1:], name), -1) + 1) }

// TypeNames returns the names of all types.
func TypeNames() []string { return slices.Clone(typeNames[1:]) }

// MaxErrorBytes is the length to which an attempt's error is truncated in an event.
const MaxErrorBytes = 256

// Event describes one change of the replicated state, and who caused it. Fields that do not apply
// are empty.
type Event struct {
	Index, Term uint64 // of the entry
	Sub         uint32 // the event's position in the entry, from 1
	Now         int64  // the state machine's time, in Unix nanoseconds
	Type        Type
	Principal   string // the requester: "client:…", "worker:…" or "master:…"

	Task       uint64
	Generation uint32
	State      fsm.State // the task's state after the event
	Queue      string
	Kind       string
	Attempt    uint32 // the attempt's number; a manual retry restarts the count
	Fence      uint64
	Session    uint64
	Worker     string

	Cause   fsm.Cause
	Outcome fsm.Outcome
	Error   string // at most MaxErrorBytes long
	Reason  string // for Trimmed, the limit that removed the record

	Batch     uint64
	Broadcast uint64 // the broadcast that the task is a target of
	Schedule  string
	Member    string
	Number    uint64
	Count     uint64
	Detail    string // human-readable text

	Step string // the step in which the attempt failed or timed out
	// StepElapsed is how long the step's function had been running, in nanoseconds. It refers to
	// Step, or to the recorded step in a StepRecorded event. It is 0 if unknown.
	StepElapsed int64
}

// Cursor returns the position just after the event.
func (e *Event) Cursor() Cursor { return Cursor{e.Index, e.Sub} }
