package record

import "github.com/taskraft/taskraft/fsm/fsmpb"

// Broadcast holds the settings and progress of a task that every matching worker runs. Each worker gets a task of its
// own, called a target.
type Broadcast struct {
	Selector []Label // a session must have all of them; none: every session matches
	Require  uint32  // acknowledgements that make it SUCCEEDED; 0: from all targets
	Patience int64   // the timeout, from its opening to the deadline
	Late     bool    // workers that join before the deadline become targets, too

	Until      int64         // the deadline; 0: not opened yet
	Targets    uint32        // created so far
	Acked      uint32        // of these, SUCCEEDED
	Failed     uint32        // of these, DEAD or CANCELLED
	Audience   []string      // workers that are to get a target and have none yet
	Action     TargetsAction // a change that is being applied to all targets
	ActionDone uint32        // how many targets Action was applied to
}

// TargetsAction is a change of all targets of a broadcast. With many targets it takes several
// entries.
type TargetsAction uint8

// The actions. Their numbers are in snapshots: append, never reuse.
const (
	ActionNone   TargetsAction = iota
	ActionCancel               // cancel those that have not ended
	ActionRetry                // retry those that ended without success; all get the new deadline
)

// BroadcastFromSpec returns the broadcast that a spec describes, nil for nil.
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

// Open returns how many targets have not ended.
func (b *Broadcast) Open() uint32 { return b.Targets - b.Acked - b.Failed }

// HasAllTargets reports whether no more targets can be added.
func (b *Broadcast) HasAllTargets() bool {
	return !b.Late && len(b.Audience) == 0 && b.Action == ActionNone
}

// HasWork reports whether ticks have to add or change targets.
func (b *Broadcast) HasWork() bool { return len(b.Audience) > 0 || b.Action != ActionNone }

// Broadcast returns the broadcast part of t, nil for other tasks.
func (t *Task) Broadcast() *Broadcast {
	if t.Extras == nil {
		return nil
	}
	return t.Extras.Broadcast
}

// EditBroadcast replaces the Broadcast of the draft t with a copy, which the caller may change.
func (t *Task) EditBroadcast() *Broadcast {
	b := *t.Extras.Broadcast
	t.EditExtras().Broadcast = &b
	return &b
}

// Target is the part of a task that makes it a broadcast's task for one worker. Only a session of
// that worker gets it, in a slot reserved for targets. While the worker has no session, its target
// waits: if the same process attaches again it keeps its attempt, a new process is assigned the
// target again.
type Target struct {
	Broadcast uint64 // the id of the broadcast
	Worker    string
	Until     int64 // the deadline
}

// Target returns the target part of t, nil for other tasks.
func (t *Task) Target() *Target {
	if t.Extras == nil {
		return nil
	}
	return t.Extras.Target
}

// EditTarget replaces the Target of the draft t with a copy, which the caller may change.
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
