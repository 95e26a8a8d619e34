package record

import (
	"cmp"
	"iter"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// TaskExtras holds the fields that most tasks do not use. Task.EditExtras changes them.
type TaskExtras struct {
	ConcurrencyKey string
	Labels         []Label // for searches; sorted, without duplicates
	Trace          *Trace  // nil: it is not traced
	*RareExtras            // never nil: NoRareExtras if there are none

	sharedNumber uint16    // see SharedNumber
	sharedHash   base.Hash // caches hashSubmitted if the extras are shared
}

// RareExtras holds the extras that link a task to other tasks, or that have indexes of their own.
type RareExtras struct {
	Broadcast *Broadcast // set for a broadcast: every matching worker runs it
	Target    *Target    // set for a target: a broadcast's task for one worker
	Steps     *Steps     // nil: it has recorded none, and is not suspended

	Require    []Label  // a session must have all of them; sorted, without duplicates
	Needs      []Amount // its resource requests; sorted, without duplicates and zeros
	UniqueKey  string   // no other task with this key is accepted while this one holds it
	UntilStart bool     // it holds the key until it has started, not until it has ended

	Schedule string // the schedule that submitted it; "": none
	FireTime int64  // the nominal time of the schedule; 0: it was triggered

	pool string // see PoolName

	Batch uint64 // the batch that it was submitted in; 0: none

	After    []Parent // its dependencies, sorted by ID
	AfterRun bool     // it also runs if a parent did not succeed
	Waiting  bool     // it is blocked by other tasks; see Task.IsBlocked

	OnSuccess []*fsmpb.TaskSpec // callbacks that are submitted when it succeeds, then nil
	OnDead    []*fsmpb.TaskSpec // callbacks that are submitted when it is Dead, then nil

	Superseded []Superseded // oldest first, at most KeepSuperseded

	Follows      uint64 // the task that it is a follow-up of; 0: none
	FollowsBatch uint64 // the batch that it is a follow-up of; 0: none

	// From level 4 on.
	TimeLimit     int64  // how long a generation may take; 0: no limit
	TimeLimitAt   int64  // the deadline that results from TimeLimit
	BatchFirst    uint64 // the ID of the first task of FollowsBatch
	BatchTotal    uint32 // the number of tasks in FollowsBatch
	FollowUpBytes int32  // of the payloads of OnSuccess and OnDead when it was submitted
	Called        bool   // it is a child task, and Follows is its caller
	ReadsInputs   bool   // retention keeps its inputs for it
	Nested        bool   // it runs in the turn of a caller with the same queue and concurrency key
	ReplacedBy    uint64 // the newer task of its unique key; 0: there is none
	GPUs          GPUs   // of its latest attempt

	// From level 5 on.
	Revision     uint32                // how often a retry has changed its payload
	Depth        uint32                // its nesting depth as a child task
	FanOut       *FanOut               // nil: it is in no group of calls with a limit
	Deferral     *fsmpb.DeferralRecord // why its child tasks, or its own retry, wait for room; see fsm/task_deferral.go
	CancelSignal string                // it gets this signal when its caller abandons it, instead of being cancelled
	Avoids       []uint64              // the sessions in which it has failed for a local cause, ascending; see fsm/task_avoid.go
	Blobs        *fsmpb.BlobsRecord    // its large payload, large result and attachments
}

// NoRareExtras is shared by all extras without rare fields. It is never written to.
var NoRareExtras RareExtras

// IsPlain is a quick test that x, which may be nil, has no rare fields. If it returns false, those fields can still all
// be empty.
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

// newTrace returns nil if parent is empty.
func newTrace(parent []byte, state string) *Trace {
	if len(parent) == 0 {
		return nil
	}
	return &Trace{parent, state}
}

// FanOut is the group of calls that a child task belongs to, with the number that may run concurrently.
type FanOut struct {
	Group string
	Limit uint32
}

// NewFanOut returns nil for a group without a limit.
func NewFanOut(group string, limit uint32) *FanOut {
	if limit == 0 {
		return nil
	}
	return &FanOut{group, limit}
}

// IsBlocked reports whether t waits for other tasks: for its dependencies, for a place in its fan-out, or for an
// earlier run of its schedule.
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

// IsChild reports whether a workflow has started t as a child task. It is false for children from before level 4.
func (t *Task) IsChild() bool { return t.Extras != nil && t.Extras.Called }

// Depth returns how many workflows are above t. A child from before level 5 has depth 1.
func (t *Task) Depth() uint32 {
	if !t.IsChild() {
		return 0
	}
	return max(t.Extras.Depth, 1)
}

// IsReplaced reports whether a newer task of its unique key has replaced t.
func (t *Task) IsReplaced() bool { return !t.Extras.IsPlain() && t.Extras.ReplacedBy != 0 }

// Deferral returns RareExtras.Deferral, or nil.
func (t *Task) Deferral() *fsmpb.DeferralRecord {
	if t.Extras == nil {
		return nil
	}
	return t.Extras.Deferral
}

// WaitsForRoom returns why the calls of a suspended workflow are deferred, or why a finished child is not resumed
// yet. It is nil for any other task.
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

// Inputs yields, in ascending order, the IDs above after of the tasks whose results t can read: its dependencies, or
// the task or batch whose callback it is.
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
