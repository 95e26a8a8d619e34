package fsm

import "github.com/taskraft/taskraft/fsm/internal/base"

// State is a task's state; lifecycle.go decides every change.
type State uint8

// The states of a task. Terminal states never change within a generation.
const (
	Scheduled State = iota + 1 // not before a time
	Ready                      // waits for a worker
	Running                    // a worker runs it
	Stopping                   // its attempt was cancelled or timed out, and the worker has not confirmed that yet
	Succeeded
	Dead
	Cancelled
)

// Terminal reports whether s ends a generation.
func (s State) Terminal() bool { return s >= Succeeded }

// Cause is why an attempt ended or is stopping.
type Cause uint8

// The causes. Their numbers stand in snapshots: append, never reuse.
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
	CauseLeft    // its worker had said that it goes, and its heartbeats stopped
	CauseRevoked // its worker's token was removed, expired or lost the right to work on its queues
	CauseParked  // it waits for a step
)

// lastCause is the newest number that this binary knows.
const lastCause = CauseParked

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

// Task is one unit of work. A *Task reachable from a Machine is frozen, with all that it points
// to: an update copies it. Times are Unix nanoseconds of the table's clock, durations nanoseconds;
// zero means "none".
//
// Each change copies it, so fields that most tasks share, or do not use while they wait, are behind
// one pointer each. A task that has not changed for a while is packed (table_store.go).
type Task struct {
	ID         uint64
	Generation uint32 // from 1; a manual retry starts the next
	State      State

	*Options      // shared by tasks of a queue with equal options
	*Attempt      // never nil: noAttempt if there is none
	*ResultFields // never nil: noResultFields if there are none

	Payload   []byte
	RequestID string
	Extras    *TaskExtras // nil for most tasks

	SubmittedAt int64
	EligibleAt  int64 // its place in the queue within its priority; a crash does not change it
	ExpiresAt   int64
	FinishedAt  int64

	Attempts    uint32 // assignments in this generation
	Failures    uint32 // failures and timeouts: bounded by MaxAttempts
	Crashes     uint32 // sessions lost while they ran it
	SoloCrashes uint32 // of these, while it ran alone

	Ended []EndedAttempt // oldest first, at most KeepEnded

	submittedHash base.Hash // hashSubmitted's result, from put on: a trimmed task's payload need not be read again
}

// Attempt is the attempt that runs a task (Running, Stopping) or, if Redeemable, the last one: it
// was lost with its session and can still complete the task. Change it by Task.editAttempt.
type Attempt struct {
	Fence      uint64
	Session    uint64
	Worker     string
	Boot       string
	StartedAt  int64
	Deadline   int64 // end of the attempt's timeout; when Stopping: end of the grace
	Solo       bool
	Redeemable bool
	SelfFence  bool // its worker stops it when it cannot reach any master
	StopCause  Cause
}

// noAttempt is shared by all tasks without an attempt. It is never written to.
var noAttempt Attempt

// ResultFields hold the result of a task: what its last attempt reported, and why the task is in
// its state. Change them by Task.editResultFields.
type ResultFields struct {
	Result            []byte
	ResultContentType string
	Error             string
	Reason            string // why Dead, Cancelled or Stopping
}

// noResultFields are shared by all tasks without a result. They are never written to.
var noResultFields ResultFields

func (f *ResultFields) noResult() bool {
	return f == &noResultFields || len(f.Result)+len(f.ResultContentType)+len(f.Error)+len(f.Reason) == 0
}

// EndedAttempt is an attempt that has ended.
type EndedAttempt struct {
	Fence  uint64
	Worker string
	Boot   string
	Cause  Cause
	Verb   Verb
	Digest uint64
	At     int64
	Error  string

	StartedAt int64
}

// Superseded is a result that was rejected because its fence had expired.
type Superseded struct {
	Fence     uint64
	Worker    string
	Outcome   Outcome
	Result    []byte
	Truncated bool
	At        int64
}

// withAttempt returns a copy of t with a new attempt. Both are one allocation, since the next
// change replaces both.
func (t *Task) withAttempt(a Attempt) *Task {
	c := new(struct {
		Task
		attempt Attempt
	})
	c.Task = *t
	c.attempt = a
	c.Attempt = &c.attempt
	return &c.Task
}

// endAttempt moves the current attempt of t, or the redeemable one, to the ended attempts. The
// loss of a redeemable one is there already: e replaces it.
func (t *Task) endAttempt(e EndedAttempt) {
	if t.Redeemable {
		t.dropLastEnded()
	}
	t.describeAttempt(&e)
	t.addEnded(e)
	t.clearAttempt()
}

// withAttemptEnded returns a copy of t whose attempt has ended. Most tasks end in their first
// attempt, which is then in one allocation with the record.
func (t *Task) withAttemptEnded(e EndedAttempt) *Task {
	if len(t.Ended) > 0 {
		c := *t
		c.endAttempt(e)
		return &c
	}
	c := new(endedTask)
	c.Task = *t
	c.ended[0] = e
	t.describeAttempt(&c.ended[0])
	c.Ended = c.ended[:]
	c.clearAttempt()
	return &c.Task
}

// describeAttempt adds to e which attempt has ended.
func (t *Task) describeAttempt(e *EndedAttempt) {
	e.Fence, e.Worker, e.Boot, e.StartedAt = t.Fence, t.Worker, t.Boot, t.StartedAt
}

// addEnded appends to the ended attempts; beyond KeepEnded the oldest is dropped.
func (t *Task) addEnded(e EndedAttempt) {
	t.Ended = appendFrozen(t.Ended, e, KeepEnded)
}

// dropLastEnded removes the newest ended attempt, which is the redeemable one.
func (t *Task) dropLastEnded() {
	t.Ended = t.Ended[:len(t.Ended)-1]
}

// clearAttempt removes the attempt of t, a copy.
func (t *Task) clearAttempt() { t.Attempt = &noAttempt }

// editAttempt gives t, a copy, an attempt of its own to change.
func (t *Task) editAttempt() *Attempt {
	a := *t.Attempt
	t.Attempt = &a
	return &a
}

// editResultFields gives t, a copy, result fields of its own to change.
func (t *Task) editResultFields() *ResultFields {
	f := *t.ResultFields
	t.ResultFields = &f
	return &f
}

// setReason sets the reason of t, a copy.
func (t *Task) setReason(reason string) {
	if t.Reason != reason {
		t.editResultFields().Reason = reason
	}
}

// held reports whether a session holds t. Open broadcasts are RUNNING without a session.
func (t *Task) held() bool {
	return (t.State == Running || t.State == Stopping) && t.Session != 0
}

// isWaiting reports whether t is unfinished and no worker has it.
func (t *Task) isWaiting() bool { return t.State == Scheduled || t.State == Ready }

// cancelling reports whether t is stopping because it was cancelled.
func (t *Task) cancelling() bool { return t.State == Stopping && t.StopCause == CauseCancelled }

// hasExpired reports whether it is too late for t to start.
func (t *Task) hasExpired(now int64) bool {
	at := t.expiry()
	return at != 0 && at <= now
}

// expiry is the time from which t does not start; 0: there is none. ExpiresAt holds only until it has
// started in this generation. A deadline, also that of a target, holds for every attempt.
func (t *Task) expiry() int64 {
	if x := t.target(); x != nil {
		return x.Until
	}
	if t.Attempts > 0 {
		return t.timeLimitAt()
	}
	return base.Earliest(t.ExpiresAt, t.timeLimitAt())
}

// timeLimitAt is the deadline of the whole task; 0: it has none.
func (t *Task) timeLimitAt() int64 {
	if t.Extras.Plain() {
		return 0
	}
	return t.Extras.TimeLimitAt
}

func (t *Task) pastTimeLimit(now int64) bool { return t.timeLimitAt() != 0 && t.timeLimitAt() <= now }

// due returns when a tick must look at t; 0: never.
func (t *Task) due() int64 {
	switch t.State {
	case Scheduled:
		if s := t.Steps(); s.Parked {
			return base.Earliest(base.Earliest(s.due(), t.Extras.Deferral.GetUntil()), t.expiry())
		}
		if at := t.expiry(); at != 0 && at < t.EligibleAt || t.waiting() {
			return at
		}
		return t.EligibleAt
	case Ready:
		return t.expiry()
	case Running, Stopping:
		return t.Deadline
	default:
		return 0
	}
}

// trimmable reports whether retention may remove the record on its own: targets are removed with
// their broadcast, and that only when all its targets have ended.
func (t *Task) trimmable() bool {
	if b := t.broadcast(); b != nil && (b.Open() > 0 || b.hasWork()) {
		return false
	}
	return t.State.Terminal() && t.target() == nil
}

// runsAlone reports whether so many sessions were lost with t that it may only run alone. Targets
// of broadcasts are excepted: no other worker can run them.
func (t *Task) runsAlone() bool { return t.Crashes >= SoloAfterCrashes && t.target() == nil }

// size is what a record counts towards its queue's retain_bytes.
func (t *Task) size() int64 {
	n := len(t.Result) + len(t.Error) + len(t.Kind) + len(t.RequestID)
	for i := range t.Ended {
		n += len(t.Ended[i].Error)
	}
	if t.Extras != nil {
		n += t.Extras.size()
	}
	if t.target() == nil { // else it is counted with its broadcast
		n += len(t.Payload)
	}
	return int64(n)
}

// appendFrozen appends to a slice that a frozen record shares, without writing to the old array.
// Beyond keep, the oldest element is dropped.
func appendFrozen[E any](s []E, e E, keep int) []E {
	if len(s) >= keep {
		s = s[len(s)-keep+1:]
	}
	out := make([]E, len(s)+1)
	copy(out, s)
	out[len(s)] = e
	return out
}
