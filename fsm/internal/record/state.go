package record

import "github.com/taskraft/taskraft/fsm/internal/base"

// State is the state of a task. Only fsm/lifecycle.go changes it.
type State uint8

// The states of a task. Terminal states never change within a generation.
const (
	Scheduled State = iota + 1 // waits for a time, a signal or other tasks
	Ready                      // waits for a worker
	Running                    // a worker runs it
	Stopping                   // its attempt was cancelled or timed out, and the worker has not confirmed that yet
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

// The causes. Their numbers are stored in snapshots: append, never reuse.
const (
	CauseNone Cause = iota
	CauseCompleted
	CauseFailed
	CauseSnoozed
	CauseReleased
	CauseTimedOut
	CauseExpired   // its session's heartbeats stopped
	CauseTakenOver // a new process of its worker took over
	CauseClosed    // its worker closed the session
	CauseCancelled
	CauseRemoved // an operator removed its worker
	CauseCannot  // its worker cannot run tasks of its class
	CauseUnwell  // its worker lacked memory, processes or the like
	CauseLeft    // its worker had announced its shutdown, and then its heartbeats stopped
	CauseRevoked // its worker's token was revoked, expired or lost the permission to work on its queues
	CauseParked  // its task was suspended, or has restarted
)

// LastCause is the highest Cause that this version knows.
const LastCause = CauseParked

var causeNames = [...]string{
	"", "completed", "failed", "snoozed", "released", "timed_out",
	"expired", "taken_over", "closed", "cancelled", "removed",
	"cannot_run", "unwell", "left", "revoked", "parked",
}

// String returns the cause's name, as in "timed_out"; CauseNone is empty.
func (c Cause) String() string { return base.EnumName(causeNames[:], int(c)) }

// Verb is what a worker reported about an attempt. It is kept with ended attempts, to distinguish
// a repeated report from a conflict.
type Verb uint8

// The verbs of a worker.
const (
	VerbNone Verb = iota
	VerbComplete
	VerbFail
	VerbRelease
)
