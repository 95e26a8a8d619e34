package record

import "github.com/taskraft/taskraft/fsm/fsmpb"

// Broadcast holds the settings and progress of a task that every matching worker runs. Each worker gets a task of its
// own, called a target.
type Broadcast struct {
	Selector []Label // the labels that a session must have; if empty, every session matches
	Require  uint32  // how many targets must succeed for the broadcast to succeed; 0 means all
	// Patience is the broadcast's timeout. Its deadline is this long after it starts.
	Patience int64
	// Late means that workers that connect after the broadcast has started, but before its
	// deadline, also get a task.
	Late bool

	Until      int64         // the deadline, or 0 if the broadcast has not started yet
	Targets    uint32        // how many per-worker tasks have been created
	Acked      uint32        // how many per-worker tasks have succeeded
	Failed     uint32        // how many per-worker tasks are Dead or Cancelled
	Audience   []string      // the workers for which a task (a target) still has to be created
	Action     TargetsAction // a change that is being applied to all per-worker tasks
	ActionDone uint32        // how many of the per-worker tasks (the targets) Action has been applied to so far
}

// TargetsAction is a change to all targets of a broadcast. With many targets, applying it takes
// several log entries.
type TargetsAction uint8

// The changes that can be applied to all per-worker tasks (the targets) of a broadcast. Their
// numbers are stored in snapshots, so only append, and never reuse a number.
const (
	ActionNone   TargetsAction = iota
	ActionCancel               // cancel the unfinished per-worker tasks
	// ActionRetry retries the per-worker tasks that finished without success, and gives all
	// per-worker tasks the broadcast's new deadline.
	ActionRetry
)

// BroadcastFromSpec returns the broadcast that a spec describes, or nil if spec is nil.
func BroadcastFromSpec(spec *fsmpb.BroadcastSpec) *Broadcast {
	if spec == nil {
		return nil
	}
	b := &Broadcast{Require: spec.GetRequire(), Patience: spec.GetPatience(), Late: spec.GetLate()}
	b.Selector = LabelsFromProto(spec.GetSelector())
	return b
}

// Spec is the inverse of BroadcastFromSpec.
func (b *Broadcast) Spec() *fsmpb.BroadcastSpec {
	spec := &fsmpb.BroadcastSpec{Require: b.Require, Patience: b.Patience, Late: b.Late}
	for _, label := range b.Selector {
		spec.Selector = append(spec.Selector, &fsmpb.Label{Key: label.Key, Value: label.Value})
	}
	return spec
}

// toProto returns b as a snapshot stores it.
func (b *Broadcast) toProto() *fsmpb.BroadcastRecord {
	return &fsmpb.BroadcastRecord{
		Spec: b.Spec(), Until: b.Until, Targets: b.Targets, Acked: b.Acked, Failed: b.Failed,
		Audience: b.Audience, Pursuit: uint32(b.Action), Pursued: b.ActionDone,
	}
}

// broadcastFromProto is the inverse of toProto. It returns nil for nil.
func broadcastFromProto(r *fsmpb.BroadcastRecord) *Broadcast {
	if r == nil {
		return nil
	}
	b := BroadcastFromSpec(r.Spec)
	if b == nil {
		b = new(Broadcast) // only in a corrupt snapshot, which the loader rejects later
	}
	b.Until = r.Until
	b.Targets = r.Targets
	b.Acked = r.Acked
	b.Failed = r.Failed
	b.Audience = r.Audience
	b.Action = TargetsAction(r.Pursuit)
	b.ActionDone = r.Pursued
	return b
}

// Open returns how many of the broadcast's per-worker tasks have not finished.
func (b *Broadcast) Open() uint32 { return b.Targets - b.Acked - b.Failed }

// HasAllTargets reports whether the broadcast has created all of its per-worker tasks (the
// targets), so that no more can be added.
func (b *Broadcast) HasAllTargets() bool {
	return !b.Late && len(b.Audience) == 0 && b.Action == ActionNone
}

// HasWork reports whether the broadcast has background work left, which later Tick commands do.
// That work is creating or changing its per-worker tasks (the targets).
func (b *Broadcast) HasWork() bool { return len(b.Audience) > 0 || b.Action != ActionNone }

// Broadcast returns t's broadcast settings and progress, or nil if t is not a broadcast.
func (t *Task) Broadcast() *Broadcast {
	if t.Extras == nil {
		return nil
	}
	return t.Extras.Broadcast
}

// EditBroadcast replaces t's Broadcast with a copy, which the caller may change. t must be a
// mutable copy of the stored task.
func (t *Task) EditBroadcast() *Broadcast {
	b := *t.Extras.Broadcast
	t.EditExtras().Broadcast = &b
	return &b
}

// Target holds the fields of a task that a broadcast has created for one worker. Only a session of
// that worker gets the task, in a slot that is reserved for such tasks.
//
// While the worker has no session, the task waits. If the same worker process reconnects, that
// process continues its attempt. If a new process connects instead, the task is assigned again.
type Target struct {
	Broadcast uint64 // the id of the broadcast task that created this task
	Worker    string
	Until     int64 // the deadline
}

// Target returns the extra fields of a task that a broadcast has created for one worker. It returns
// nil for any other task.
func (t *Task) Target() *Target {
	if t.Extras == nil {
		return nil
	}
	return t.Extras.Target
}

// EditTarget replaces t's Target with a copy, which the caller may change. t must be a mutable copy
// of the stored task.
func (t *Task) EditTarget() *Target {
	target := *t.Extras.Target
	t.EditExtras().Target = &target
	return &target
}

// toProto returns t as a snapshot stores it.
func (t *Target) toProto() *fsmpb.TargetRecord {
	return &fsmpb.TargetRecord{Broadcast: t.Broadcast, Worker: t.Worker, Until: t.Until}
}

// targetFromProto is the inverse of toProto. It returns nil for nil.
func targetFromProto(r *fsmpb.TargetRecord) *Target {
	if r == nil {
		return nil
	}
	return &Target{Broadcast: r.Broadcast, Worker: r.Worker, Until: r.Until}
}
