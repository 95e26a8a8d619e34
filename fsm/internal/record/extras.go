package record

import (
	"cmp"
	"iter"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// TaskExtras holds the fields that most tasks do not use. Use Task.EditExtras to change them.
type TaskExtras struct {
	ConcurrencyKey string
	Labels         []Label // for searches; sorted, without duplicates
	Trace          *Trace  // nil if the task is not traced
	*RareExtras            // never nil; &NoRareExtras if the task has none

	sharedNumber uint16    // see SharedNumber
	sharedHash   base.Hash // caches hashStableFields if the extras are shared
}

// RareExtras holds the extras that link a task to other tasks, or that have their own indexes.
type RareExtras struct {
	Broadcast *Broadcast // set if the task is a broadcast, which every matching worker runs
	Target    *Target    // set if the task is a broadcast's task for one worker
	Steps     *Steps     // nil if the task has recorded no steps and is not suspended

	Require    []Label  // the labels that a session must have; sorted, without duplicates
	Needs      []Amount // resource requests; sorted, without duplicates or zeros
	UniqueKey  string   // no other task with this key is accepted while this task holds it
	UntilStart bool     // the task releases UniqueKey when it starts, instead of when it finishes

	Schedule string // the schedule that submitted the task, or ""
	FireTime int64  // the schedule's nominal fire time, or 0 if the schedule was triggered manually

	pool string // see PoolName

	Batch uint64 // the batch that the task was submitted in, or 0

	After    []Parent // the task's dependencies, sorted by ID
	AfterRun bool     // the task runs even if a parent did not succeed
	Waiting  bool     // the task is blocked by other tasks; see Task.IsBlocked

	OnSuccess []*fsmpb.TaskSpec // callbacks that are submitted when the task succeeds; nil afterwards
	OnDead    []*fsmpb.TaskSpec // callbacks that are submitted when the task becomes Dead; nil afterwards

	Superseded []Superseded // oldest first, at most KeepSuperseded

	Follows      uint64 // the task that this task is a follow-up of, or 0
	FollowsBatch uint64 // the batch that this task is a follow-up of, or 0

	// The following fields require feature level 4.
	TimeLimit     int64  // how long a generation may take, or 0 for no limit
	TimeLimitAt   int64  // the deadline that results from TimeLimit
	BatchFirst    uint64 // the ID of the first task of FollowsBatch
	BatchTotal    uint32 // the number of tasks in FollowsBatch
	FollowUpBytes int32  // the payload size of OnSuccess and OnDead when the task was submitted
	Called        bool   // the task is a child task, and Follows is its caller
	ReadsInputs   bool   // retention keeps the task's inputs, so that the task can read them
	Nested        bool   // the task runs in the turn of a caller with the same queue and concurrency key
	ReplacedBy    uint64 // the newer task with the same unique key, or 0
	GPUs          GPUs   // the GPUs of the latest attempt

	// The following fields require feature level 5.
	Revision uint32  // how often a retry has changed the payload
	Depth    uint32  // the nesting depth of a child task
	FanOut   *FanOut // nil unless the task is in a group of calls with a concurrency limit
	// why the task's children, or its own retry, wait for capacity; see fsm/task_deferral.go
	Deferral     *fsmpb.DeferralRecord
	CancelSignal string             // the signal that the task gets, instead of being cancelled, when its caller abandons it
	Avoids       []uint64           // the sessions in which the task has failed for a local cause, sorted; see fsm/task_avoid.go
	Blobs        *fsmpb.BlobsRecord // the task's large payload, large result and attachments
}

// NoRareExtras is shared by all extras without rare fields. It must not be changed.
var NoRareExtras RareExtras

// IsPlain reports whether x is nil or has no RareExtras of its own. It only compares pointers, so
// the rare fields can still all be empty when it returns false.
func (x *TaskExtras) IsPlain() bool { return x == nil || x.RareExtras == &NoRareExtras }

// EditExtras replaces the extras of the draft t with a copy, which the caller may change.
func (t *Task) EditExtras() *TaskExtras {
	copied := new(struct {
		x    TaskExtras
		rare RareExtras
	})
	if t.Extras != nil {
		copied.x = *t.Extras
		copied.rare = *t.Extras.RareExtras
	}
	copied.x.RareExtras = &copied.rare
	copied.x.sharedNumber = 0
	t.Extras = &copied.x
	return t.Extras
}

// Parent is a dependency of a task: the ID and generation of the task that it waits for.
type Parent struct {
	Task       uint64
	Generation uint32
}

// Trace is the W3C trace context of a task. The state machine stores it, and never interprets it.
type Trace struct {
	Parent []byte
	State  string
}

// newTrace returns a Trace, or nil if parent is empty.
func newTrace(parent []byte, state string) *Trace {
	if len(parent) == 0 {
		return nil
	}
	return &Trace{parent, state}
}

// FanOut names the group of calls that a child task belongs to, and how many of those calls may run
// concurrently.
type FanOut struct {
	Group string
	Limit uint32
}

// NewFanOut returns a FanOut, or nil for a group without a limit.
func NewFanOut(group string, limit uint32) *FanOut {
	if limit == 0 {
		return nil
	}
	return &FanOut{group, limit}
}

// IsBlocked reports whether t waits for other tasks: for its dependencies, for its turn in a
// fan-out, or for an earlier run of its schedule.
func (t *Task) IsBlocked() bool { return !t.Extras.IsPlain() && t.Extras.Waiting }

// ConcurrencyKey returns t's concurrency key, or "".
func (t *Task) ConcurrencyKey() string {
	if t.Extras == nil {
		return ""
	}
	return t.Extras.ConcurrencyKey
}

// Schedule returns the name of the schedule that submitted t, or "".
func (t *Task) Schedule() string {
	if t.Extras == nil {
		return ""
	}
	return t.Extras.Schedule
}

// IsChild reports whether a workflow has started t as a child task. It is false for children that
// were started before feature level 4.
func (t *Task) IsChild() bool { return t.Extras != nil && t.Extras.Called }

// Depth returns how many levels of workflows t is nested in. A child that was started before
// feature level 5 has depth 1.
func (t *Task) Depth() uint32 {
	if !t.IsChild() {
		return 0
	}
	return max(t.Extras.Depth, 1)
}

// IsReplaced reports whether a newer task with the same unique key has replaced t.
func (t *Task) IsReplaced() bool { return !t.Extras.IsPlain() && t.Extras.ReplacedBy != 0 }

// Deferral returns RareExtras.Deferral, or nil.
func (t *Task) Deferral() *fsmpb.DeferralRecord {
	if t.Extras == nil {
		return nil
	}
	return t.Extras.Deferral
}

// WaitsForRoom returns the reason why the calls of a suspended workflow are deferred, or why a
// finished child is not resumed yet. It returns nil for any other task.
func (t *Task) WaitsForRoom() *fsmpb.Deferral {
	if d := t.Deferral(); d != nil && (t.Steps().Parked || t.State.Terminal()) {
		return d.What
	}
	return nil
}

// ClearDeferral removes the deferral of the draft t.
func (t *Task) ClearDeferral() {
	if t.Deferral() != nil {
		t.EditExtras().Deferral = nil
	}
}

// Inputs yields the IDs of the tasks whose results t can read: its dependencies, or the task or
// batch whose callback it is. It yields only IDs greater than after, in ascending order.
func (t *Task) Inputs(after uint64) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		x := t.Extras
		if x == nil {
			return
		}
		if x.Follows > after && !x.Called && !yield(x.Follows) {
			return
		}
		for id := max(x.BatchFirst, after+1); id < x.BatchFirst+uint64(x.BatchTotal); id++ {
			if !yield(id) {
				return
			}
		}
		i, _ := slices.BinarySearchFunc(x.After, after+1, func(p Parent, id uint64) int { return cmp.Compare(p.Task, id) })
		for _, p := range x.After[i:] {
			if !yield(p.Task) {
				return
			}
		}
	}
}
