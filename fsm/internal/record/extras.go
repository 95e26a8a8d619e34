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
	// RareExtras holds the least used fields. It is never nil: if the task sets none of those
	// fields, it points to the empty NoRareExtras.
	*RareExtras

	// sharedNumber is 0 unless several tasks share this struct through a SharedExtras cache. It is
	// then the number of the struct's entry in that cache.
	sharedNumber uint16
	sharedHash   base.Hash // the result of hashStableFields; set only if tasks share this struct
}

// RareExtras holds the least used of a task's optional fields: those that link it to other tasks,
// or that have their own indexes.
type RareExtras struct {
	Broadcast *Broadcast // set if the task is a broadcast, which every matching worker runs
	Target    *Target    // set if the task is a broadcast's task for one worker
	Steps     *Steps     // nil if the task has recorded no steps and is not suspended

	Require []Label  // the labels that a session must have; sorted, without duplicates
	Needs   []Amount // resource requests; sorted, without duplicates or zeros
	// UniqueKey prevents duplicates. No other task with the same key and KeyScope is accepted until
	// this task releases the key.
	UniqueKey  string
	UntilStart bool // the task releases UniqueKey when it starts, instead of when it finishes
	// UntilResolved means that the task keeps UniqueKey while it is Dead. It requires feature level 7.
	UntilResolved bool

	Schedule string // the schedule that submitted the task, or ""
	FireTime int64  // the schedule's nominal fire time, or 0 if the schedule was triggered manually

	// pool encodes the worker labels and resources that the task requires (Require and Needs) as
	// one string. A queue groups its ready tasks by this string.
	pool string

	Batch uint64 // the batch that the task was submitted in, or 0

	After    []Parent // the task's dependencies, sorted by ID
	AfterRun bool     // the task runs even if one of its dependencies did not succeed
	Waiting  bool     // the task is blocked by other tasks; see Task.IsBlocked

	OnSuccess []*fsmpb.TaskSpec // callbacks that are submitted when the task succeeds; nil afterwards
	OnDead    []*fsmpb.TaskSpec // callbacks that are submitted when the task becomes Dead; nil afterwards

	Superseded []Superseded // oldest first, at most KeepSuperseded

	// Follows is the ID of the task that has submitted this task as a callback or follow-up, or 0.
	// For a child task, it is the ID of the workflow (see Called).
	Follows      uint64
	FollowsBatch uint64 // the batch that this task is a follow-up of, or 0

	// The following fields require feature level 4.
	// TimeLimit is how long the task may take over all of its attempts, or 0 for no limit. It
	// applies anew after a manual retry.
	TimeLimit   int64
	TimeLimitAt int64  // the deadline that results from TimeLimit
	BatchFirst  uint64 // the ID of the first task of FollowsBatch
	BatchTotal  uint32 // the number of tasks in FollowsBatch
	// FollowUpBytes is the total payload size of the task's callbacks when the task was submitted.
	FollowUpBytes int32
	Called        bool // the task is a child task, and Follows is the ID of the workflow that started it
	// ReadsInputs means that the task reads the results of other tasks (see Task.Inputs), so
	// retention must keep those tasks.
	ReadsInputs bool
	// Nested exempts a child task from the order of its concurrency key. It is set while a started
	// workflow with the same queue and concurrency key waits for the child. The child then takes
	// that workflow's place in the order, instead of waiting behind it.
	Nested     bool
	ReplacedBy uint64 // the newer task with the same unique key, or 0
	GPUs       GPUs   // the GPUs of the latest attempt

	// The following fields require feature level 5.
	Revision uint32 // how often a retry has changed the payload
	Depth    uint32 // the nesting depth of a child task
	// FanOut is set only for a child task that belongs to a group of child tasks with a concurrency
	// limit.
	FanOut *FanOut
	// Deferral records why the task waits for capacity, such as space in a queue or on disk. It is
	// set while the task's child tasks cannot be created, or while the task itself cannot be
	// retried. See fsm/task_deferral.go.
	Deferral *fsmpb.DeferralRecord
	// CancelSignal is the name of a signal that a child task receives when its workflow stops
	// waiting for it. The signal replaces the child's cancellation.
	CancelSignal string
	// Avoids lists the sessions whose workers have reported that their own machine may have made
	// the task fail. It is sorted. See fsm/task_avoid.go.
	Avoids []uint64
	Blobs  *fsmpb.BlobsRecord // the task's large payload, large result and attachments

	// LastProgress requires feature level 7. See Task.LastProgress.
	LastProgress *fsmpb.AttemptProgress

	// The following fields require feature level 8.
	// KeyQueue is the queue that UniqueKey and Task.RequestID belong to, or "" if that is the task's current queue.
	KeyQueue string
	// HasSuccessor means that a later task has taken UniqueKey. A manual retry clears it.
	HasSuccessor bool
	// OwedFollowUps is how many of the last items of FollowUp the latest ending has yet to submit.
	OwedFollowUps uint32
	// FollowUp holds the callbacks for every ending. See fsm/task_followup_waiting.go.
	FollowUp []*fsmpb.TaskSpec
	// Trigger is the ending that has submitted this callback. It is nil for the callbacks of batches, and
	// for those that follow only a success, which is final.
	Trigger *fsmpb.EndingRecord
}

// NoRareExtras is shared by all tasks that have a TaskExtras, but set none of its rarely used
// fields. It must not be changed.
var NoRareExtras RareExtras

// IsPlain reports whether a task is known to set none of the rarely used fields in RareExtras. That
// is the case if x is nil, or points to the shared NoRareExtras. IsPlain only compares pointers, so
// it returns false if x has its own RareExtras, even an empty one.
func (x *TaskExtras) IsPlain() bool { return x == nil || x.RareExtras == &NoRareExtras }

// EditExtras replaces t.Extras with a copy, which the caller may change. t must be a mutable copy
// of the stored task.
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

// newTrace returns a Trace, or nil if traceparent is empty.
func newTrace(traceparent []byte, tracestate string) *Trace {
	if len(traceparent) == 0 {
		return nil
	}
	return &Trace{traceparent, tracestate}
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

// WaitsForRoom returns the reason why t waits for capacity, such as space in a queue or on disk. It
// returns nil if t does not wait for capacity. A task can wait in two cases:
//   - t is a suspended workflow whose child tasks could not be created yet.
//   - t is a finished child task that could not be run again yet.
func (t *Task) WaitsForRoom() *fsmpb.Deferral {
	if d := t.Deferral(); d != nil && (t.Steps().Parked || t.State.Terminal()) {
		return d.What
	}
	return nil
}

// ClearDeferral removes the record that t waits for capacity (RareExtras.Deferral). t must be a
// mutable copy of the stored task.
func (t *Task) ClearDeferral() {
	if t.Deferral() != nil {
		t.EditExtras().Deferral = nil
	}
}

// Inputs yields the IDs of the tasks whose results t can read. These are t's dependencies. If t is
// the callback of a task, they include that task, and if t is the callback of a batch, they include
// the tasks of that batch. Inputs yields only IDs greater than after, in ascending order.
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
