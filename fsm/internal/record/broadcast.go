package record

import "github.com/taskraft/taskraft/fsm/fsmpb"

// Broadcast holds the settings and progress of a task that every matching worker runs. Each worker gets a task of its
// own, called a target.
type Broadcast struct {
	Selector []Label // the labels that a session must have; if empty, every session matches
	Require  uint32  // how many targets must succeed for the broadcast to succeed; 0 means all
	// Patience is the broadcast's timeout. Its deadline is this long after it starts.
	Patience int64
	Late     bool // workers that join before the deadline also get a task

	Until      int64         // the deadline, or 0 if the broadcast is not open yet
	Targets    uint32        // targets created so far
	Acked      uint32        // targets that are SUCCEEDED
	Failed     uint32        // targets that are DEAD or CANCELLED
	Audience   []string      // the workers for which a task (a target) still has to be created
	Action     TargetsAction // a change that is being applied to all targets
	ActionDone uint32        // how many of the per-worker tasks (the targets) Action has been applied to so far
}

// TargetsAction is a change to all targets of a broadcast. With many targets, applying it takes
// several log entries.
type TargetsAction uint8

// The changes that can be applied to all per-worker tasks (the targets) of a broadcast. Their
// numbers are stored in snapshots, so only append, and never reuse a number.
const (
	ActionNone   TargetsAction = iota
	ActionCancel               // cancel the unfinished targets
	ActionRetry                // retry the targets that finished without success, and give all targets the new deadline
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

// Open returns the number of unfinished targets.
func (b *Broadcast) Open() uint32 { return b.Targets - b.Acked - b.Failed }

// HasAllTargets reports whether no more targets can be added.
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
// that worker gets the task, in a slot that is reserved for targets. While the worker has no
// session, its target waits. If the same process attaches again, it keeps its attempt. A new
// process is assigned the target again.
type Target struct {
	Broadcast uint64 // the id of the broadcast
	Worker    string
	Until     int64 // the deadline
}

// Target returns t's target fields, or nil if t is not a target of a broadcast.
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
