package fsm

import (
	"cmp"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// TaskExtras holds the fields that most tasks do not use: a task without any of them has a nil
// pointer. It is frozen like the Task that it belongs to: change it by Task.editExtras.
type TaskExtras struct {
	ConcurrencyKey string
	Labels         []Label // for searches; sorted, without duplicates
	Trace          *Trace  // nil: it is not traced
	*RareExtras            // never nil: noRareExtras if there are none

	shared     uint16    // its number in Machine.keyExtras, where it is or was; 0: it may have more than a key
	sharedHash base.Hash // hashSubmitted's result, if it is shared
}

// RareExtras are the extras that tie a task to other tasks, or to indexes of their own.
type RareExtras struct {
	Broadcast *Broadcast // set for a broadcast: every matching worker runs it
	Target    *Target    // set for a target: a broadcast's task for one worker
	Steps     *Steps     // nil: it has recorded none, and is not parked

	Require    []Label  // a session must have all of them; sorted, without duplicates
	Needs      []Amount // what it takes of its session's amounts; sorted, without duplicates and zeros
	UniqueKey  string   // no other task with this key is accepted while this one holds it
	UntilStart bool     // it holds the key until it has started, not until it has ended

	Schedule string // the schedule that submitted it; "": none
	FireTime int64  // the nominal time of the schedule; 0: it was triggered

	pool string // Require and Needs as one string, the name of its pool

	Batch uint64 // the batch that it was submitted in; 0: none

	After    []Parent // by id
	AfterRun bool     // it also runs if a parent did not succeed
	Waiting  bool     // for parents or, as a called task, for room in its group; as a schedule's task, for its turn

	OnSuccess []*fsmpb.TaskSpec // submitted once it has succeeded, then nil
	OnDead    []*fsmpb.TaskSpec // the same once it is dead

	Superseded []Superseded // oldest first, at most KeepSuperseded

	Follows      uint64 // the task that it is a follow-up of; 0: none
	FollowsBatch uint64 // the batch that it is a follow-up of; 0: none

	// From level 4 on.
	TimeLimit     int64  // how long a generation may take; 0: any time
	TimeLimitAt   int64  // when that passes
	BatchFirst    uint64 // the tasks of FollowsBatch
	BatchTotal    uint32
	FollowUpBytes int32  // of the payloads of OnSuccess and OnDead when it was submitted
	Called        bool   // Follows is its caller
	ReadsInputs   bool   // retention keeps its inputs for it
	Nested        bool   // it runs in the turn of a caller with the same queue and concurrency key
	ReplacedBy    uint64 // the newer task of its unique key; 0: there is none
	GPUs          GPUs   // of its latest attempt

	// From level 5 on.
	Revision     uint32                // how often a retry has changed its payload
	Depth        uint32                // how many callers it has, one above the other
	FanOut       *FanOut               // nil: it is in no group of calls with a limit
	Deferral     *fsmpb.DeferralRecord // see task_deferral.go
	CancelSignal string                // it gets this signal when its caller abandons it, instead of being cancelled
	Avoids       []uint64              // sessions, ascending; see task_avoid.go
	Blobs        *fsmpb.BlobsRecord    // see task_blobs.go
}

// noRareExtras are shared by all plain extras. They are never written to.
var noRareExtras RareExtras

// Plain reports that a task with these extras, which may be nil, has no rare ones. False says nothing: it only
// saves looking at each of them.
func (x *TaskExtras) Plain() bool { return x == nil || x.RareExtras == &noRareExtras }

// Parent is a task that another one waits for: the generation that it had when the other one was
// submitted.
type Parent struct {
	Task       uint64
	Generation uint32
}

// waiting reports whether t waits for parents.
func (t *Task) waiting() bool { return !t.Extras.Plain() && t.Extras.Waiting }

// Superseded returns the rejected results of t, oldest first.
func (t *Task) Superseded() []Superseded {
	if t.Extras == nil {
		return nil
	}
	return t.Extras.Superseded
}

// schedule is the name of the schedule that submitted t, if one did.
func (t *Task) schedule() string {
	if t.Extras == nil {
		return ""
	}
	return t.Extras.Schedule
}

// editExtras gives t, a copy, extras of its own to change.
func (t *Task) editExtras() *TaskExtras {
	own := new(struct {
		x    TaskExtras
		rare RareExtras
	})
	if t.Extras != nil {
		own.x, own.rare = *t.Extras, *t.Extras.RareExtras
	}
	own.x.RareExtras, own.x.shared = &own.rare, 0
	t.Extras = &own.x
	return t.Extras
}

// size is what the extras count towards their queue's retain_bytes.
func (x *TaskExtras) size() int {
	n := 16 * len(x.After)
	for _, label := range x.Labels {
		n += len(label.Key) + len(label.Value)
	}
	if x.Trace != nil {
		n += len(x.Trace.Parent) + len(x.Trace.State)
	}
	if x.Plain() {
		return n
	}
	for _, specs := range [][]*fsmpb.TaskSpec{x.OnSuccess, x.OnDead} {
		for _, s := range specs {
			n += proto.Size(s)
		}
	}
	for i := range x.Superseded {
		n += len(x.Superseded[i].Result)
	}
	if x.Steps != nil {
		n += x.Steps.bytes
	}
	return n
}

// origin is where a new task comes from, beside its spec.
type origin struct {
	batch        uint64 // 0: no batch
	first        uint64 // of a batch: the id of its first task
	at           int64  // when it was submitted; 0: now
	items        []uint64
	follows      uint64
	followsBatch *batchRecord
	called, held bool // follows is its caller; it waits for its turn
	nested       bool // TaskExtras.Nested
	depth        uint32
	fanOut       *FanOut
	cancelSignal string
	schedule     string
	fireTime     int64
	maker        uint64      // Options.Maker
	fallback     *queueState // its queue if no more queues can be added; nil: there is room for one
}

// parent returns the id of an item of the same call or batch.
func (o *origin) parent(item uint32) uint64 {
	if o.first != 0 {
		return o.first + uint64(item)
	}
	return o.items[item]
}

// newExtras returns the extras of a new task: nil for most. It changes nothing.
func (m *Machine) newExtras(spec *fsmpb.TaskSpec, q *queueState, from *origin) *TaskExtras {
	parents := len(spec.GetAfter()) + len(spec.GetAfterItems())
	blobs := blobsOf(spec)
	plain := blobs == nil && from.batch|from.follows == 0 && from.followsBatch == nil && from.schedule == "" &&
		spec.GetDeadline() <= 0 && spec.GetUniqueKey() == "" && spec.GetBroadcast() == nil &&
		parents+len(spec.GetOnSuccess())+len(spec.GetOnDead())+len(spec.GetRequire())+len(spec.GetNeeds()) == 0
	if plain && len(spec.GetLabels())+len(spec.GetTraceparent()) == 0 {
		if x, ok := m.keyExtras.of(spec.GetConcurrencyKey()); ok {
			return x
		}
	}
	x := plainExtrasOf(spec)
	if plain {
		return q.internExtras(x)
	}
	x.RareExtras = &RareExtras{
		Require: labelsOf(spec.GetRequire()), Needs: amountsOf(spec.GetNeeds()),
		UniqueKey: spec.GetUniqueKey(), UntilStart: spec.GetUniqueKey() != "" && spec.GetUniqueUntilStart(),
		Batch: from.batch, Follows: from.follows, Called: from.called, Nested: from.nested, Waiting: from.held,
		Depth: from.depth, FanOut: from.fanOut, CancelSignal: from.cancelSignal, Blobs: blobs,
		Schedule: from.schedule, FireTime: from.fireTime,
		OnSuccess: spec.GetOnSuccess(), OnDead: spec.GetOnDead(),
		Broadcast: broadcastOf(spec.GetBroadcast()),
	}
	if parents > 0 {
		x.AfterRun = spec.GetAfterRun()
		x.After = m.parents(spec, from)
	}
	if from.followsBatch != nil {
		x.FollowsBatch = from.followsBatch.id
	}
	if m.atLevel(feature.Workflows) {
		x.ReadsInputs = parents > 0 || x.FollowsBatch != 0 || x.Follows != 0 && !x.Called
		x.FollowUpBytes = int32(m.followUpBytes(spec))
		if b := from.followsBatch; b != nil {
			x.BatchFirst, x.BatchTotal = b.first, uint32(b.total)
		}
		if spec.GetDeadline() > 0 && x.Broadcast == nil {
			x.TimeLimit, x.TimeLimitAt = spec.GetDeadline(), base.AddTime(cmp.Or(from.at, m.now), spec.GetDeadline())
		}
	}
	return q.internExtras(x)
}
