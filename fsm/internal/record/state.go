package record

import "github.com/taskraft/taskraft/fsm/internal/base"

// State is the state of a task. Only the files fsm/lifecycle*.go change it.
type State uint8

// The states of a task. A task leaves a terminal state only through a manual retry.
const (
	Scheduled State = iota + 1 // the task waits for a time, a signal or other tasks
	Ready                      // the task waits for a worker
	Running                    // a worker runs the task
	Stopping                   // the attempt was cancelled or timed out, and the worker has not confirmed that yet
	Succeeded
	Dead
	Cancelled
)

var stateNames = [...]string{"", "SCHEDULED", "READY", "RUNNING", "STOPPING", "SUCCEEDED", "DEAD", "CANCELLED"}

// String returns the state's name, as in "READY".
func (s State) String() string { return base.EnumName(stateNames[:], int(s)) }

// Terminal reports whether a task in this state has finished. Only a manual retry, which starts a new generation,
// changes it again.
func (s State) Terminal() bool { return s >= Succeeded }

// Cause is why an attempt ended or is stopping.
type Cause uint8

// The causes for which an attempt ends or is stopping. Their numbers are stored in snapshots, so
// only append, and never reuse a number.
const (
	CauseNone Cause = iota
	CauseCompleted
	CauseFailed
	CauseSnoozed
	CauseReleased
	CauseTimedOut
	CauseExpired   // the session's heartbeats stopped
	CauseTakenOver // a new process of the worker took over
	CauseClosed    // the worker closed the session
	CauseCancelled
	CauseRemoved // an operator removed the worker
	CauseCannot  // the worker lacks a capability that the task needs, such as a handler for its kind
	CauseUnwell  // the worker ran out of memory, processes or a similar resource
	CauseLeft    // the worker announced its shutdown, and then its heartbeats stopped
	CauseRevoked // the worker's token was revoked, expired or lost the permission to work on its queues
	CauseParked  // the task was suspended, or has restarted
)

// LastCause is the highest Cause that this version knows.
const LastCause = CauseParked

var causeNames = [...]string{
	"", "completed", "failed", "snoozed", "released", "timed_out",
	"expired", "taken_over", "closed", "cancelled", "removed",
	"cannot_run", "unwell", "left", "revoked", "parked",
}

// String returns the cause's name, as in "timed_out". It returns "" for CauseNone.
func (c Cause) String() string { return base.EnumName(causeNames[:], int(c)) }

// Verb is the kind of report that a worker made about an attempt. An ended attempt stores it, to
// distinguish a duplicate report from a conflicting one.
type Verb uint8

// The ways in which a worker can report the end of an attempt.
const (
	VerbNone Verb = iota
	VerbComplete
	VerbFail
	VerbRelease
)
