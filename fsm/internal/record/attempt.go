package record

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/base"
)

// Attempt is the current attempt of a Running or Stopping task. Use Task.EditAttempt to change it.
//
// A task can also keep its Attempt after the worker's session has been lost. Redeemable is then
// set, which means that the worker can still complete the task.
type Attempt struct {
	Fence     uint64
	Session   uint64
	Worker    string
	Boot      string // identifies the worker's process
	StartedAt int64
	Deadline  int64 // when the attempt times out or, if the task is Stopping, when the grace period expires
	// Solo means that the worker's session runs no other task beside this attempt. A task is
	// isolated like this after workers have crashed while they ran it.
	Solo       bool
	Redeemable bool
	SelfFence  bool // the worker must stop the attempt itself if it cannot reach any master
	// Unconfirmed means that the attempt has timed out, but that its worker may never have received
	// the assignment.
	Unconfirmed bool
	// Supervised means that the worker reports the handler if it hangs after a stop, and completes the
	// attempt only if the handler has not noticed the stop.
	Supervised bool
	StopCause  Cause
}

// NoAttempt is shared by all tasks without an attempt. It must not be changed.
var NoAttempt Attempt

// EndedAttempt is an entry in a task's history of attempts. Verb and Digest identify the worker's
// report, so that a duplicate report is recognized.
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

// Superseded is a result that was rejected because its fencing token had expired.
type Superseded struct {
	Fence     uint64
	Worker    string
	Outcome   Outcome
	Result    []byte
	Truncated bool
	At        int64
}

// WithAttempt returns a copy of t with a new attempt. The task and the attempt share one
// allocation, because the next change replaces both.
func (t *Task) WithAttempt(a Attempt) *Task {
	c := new(struct {
		Task
		attempt Attempt
	})
	c.Task = *t
	c.attempt = a
	c.Attempt = &c.attempt
	return &c.Task
}

// EndAttempt moves t's current attempt to its list of ended attempts. e supplies the cause and the
// time. An attempt that was lost with its session (Redeemable) is already in that list, so e
// replaces its entry. t must be a mutable copy of the stored task.
func (t *Task) EndAttempt(e EndedAttempt) {
	if t.Redeemable {
		t.DropLastEnded()
	}
	if e.Cause != CauseParked && e.Cause != CauseCompleted {
		t.RepublishLastValues()
	}
	t.CopyAttemptTo(&e)
	t.AddEnded(e)
	t.ClearAttempt()
}

// WithAttemptEnded returns a copy of t whose attempt has ended, as with EndAttempt. Most tasks
// finish in their first attempt, so the first ended attempt shares one allocation with the task.
func (t *Task) WithAttemptEnded(e EndedAttempt) *Task {
	if len(t.Ended) > 0 {
		c := *t
		c.EndAttempt(e)
		return &c
	}
	c := new(taskWithEndedAttempt)
	c.Task = *t
	c.firstEndedAttempt[0] = e
	t.CopyAttemptTo(&c.firstEndedAttempt[0])
	c.Ended = c.firstEndedAttempt[:]
	c.ClearAttempt()
	return &c.Task
}

// taskWithEndedAttempt lets a task and its first ended attempt share one allocation.
type taskWithEndedAttempt struct {
	Task
	firstEndedAttempt [1]EndedAttempt
}

// CopyAttemptTo copies the fencing token, worker, boot id and start time of t's current attempt
// into e.
func (t *Task) CopyAttemptTo(e *EndedAttempt) {
	e.Fence = t.Fence
	e.Worker = t.Worker
	e.Boot = t.Boot
	e.StartedAt = t.StartedAt
}

// AddEnded appends e to t's ended attempts, and retains only the newest base.KeepEnded of them. t
// must be a mutable copy of the stored task.
func (t *Task) AddEnded(e EndedAttempt) {
	t.Ended = AppendCopy(t.Ended, e, base.KeepEnded)
}

// DropLastEnded removes the newest entry from t's list of ended attempts. This is needed when an
// attempt was recorded as lost, but its worker then continues the attempt or reports its outcome. t
// must be a mutable copy of the stored task.
func (t *Task) DropLastEnded() {
	t.Ended = t.Ended[:len(t.Ended)-1]
}

// ClearAttempt removes t's current attempt. t must be a mutable copy of the stored task.
func (t *Task) ClearAttempt() { t.Attempt = &NoAttempt }

// EditAttempt replaces t's attempt with a copy, which the caller may change. t must be a mutable
// copy of the stored task.
func (t *Task) EditAttempt() *Attempt {
	a := *t.Attempt
	t.Attempt = &a
	return &a
}

// LastWorker returns the worker of t's current or latest attempt, or "" if it had none.
func (t *Task) LastWorker() string {
	if t.Fence != 0 {
		return t.Worker
	}
	if n := len(t.Ended); n > 0 {
		return t.Ended[n-1].Worker
	}
	return ""
}

// Superseded returns the results that workers reported for t with an expired fencing token, and
// that were therefore rejected. The oldest comes first.
func (t *Task) Superseded() []Superseded {
	if t.Extras == nil {
		return nil
	}
	return t.Extras.Superseded
}

// HasSuperseded reports whether t already stores a rejected result of the attempt with this fencing
// token.
func (t *Task) HasSuperseded(fence uint64) bool {
	return slices.ContainsFunc(t.Superseded(), func(s Superseded) bool { return s.Fence == fence })
}

// AppendCopy returns a new slice with the elements of s followed by e. It does not change s, which
// stored tasks may share. The result has only the last limit elements.
func AppendCopy[E any](s []E, e E, limit int) []E {
	if len(s) >= limit {
		s = s[len(s)-limit+1:]
	}
	out := make([]E, len(s)+1)
	copy(out, s)
	out[len(s)] = e
	return out
}
