package record

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// toProto returns a TaskRecord with only the fields of x, except for the steps.
func (x *TaskExtras) toProto() *fsmpb.TaskRecord {
	r := &fsmpb.TaskRecord{
		ConcurrencyKey: x.ConcurrencyKey, UniqueKey: x.UniqueKey, UniqueUntilStart: x.UntilStart,
		Schedule: x.Schedule, FireTime: x.FireTime,
		Batch: x.Batch, AfterRun: x.AfterRun, Waiting: x.Waiting, Follows: x.Follows, FollowsBatch: x.FollowsBatch,
		OnSuccess: x.OnSuccess, OnDead: x.OnDead, FollowUp: x.FollowUp, Needs: AmountsToProto(x.Needs), Gpus: uint64(x.GPUs),
		TimeLimit: x.TimeLimit, TimeLimitAt: x.TimeLimitAt, BatchFirst: x.BatchFirst, BatchTotal: x.BatchTotal,
		FollowUpBytes: x.FollowUpBytes, Called: x.Called, ReadsInputs: x.ReadsInputs, Nested: x.Nested, ReplacedBy: x.ReplacedBy,
		Revision: x.Revision, Depth: x.Depth, Deferral: x.Deferral, CancelSignal: x.CancelSignal, Avoids: x.Avoids, Blobs: x.Blobs,
		LastProgress: x.LastProgress, UniqueUntilResolved: x.UntilResolved, KeyQueue: x.KeyQueue, HasSuccessor: x.HasSuccessor,
		OwedFollowUps: x.OwedFollowUps, Trigger: x.Trigger,
	}
	if f := x.FanOut; f != nil {
		r.FanOut = f.Group
		r.FanOutLimit = f.Limit
	}
	r.Require = LabelsToProto(x.Require)
	r.Labels = LabelsToProto(x.Labels)
	if x.Trace != nil {
		r.Traceparent = x.Trace.Parent
		r.Tracestate = x.Trace.State
	}
	for _, p := range x.After {
		r.After = append(r.After, p.Task)
	}
	if slices.ContainsFunc(x.After, func(p Parent) bool { return p.Generation != 1 }) {
		for _, p := range x.After {
			r.AfterGeneration = append(r.AfterGeneration, p.Generation)
		}
	}
	for i := range x.Superseded {
		s := &x.Superseded[i]
		r.Superseded = append(r.Superseded, &fsmpb.SupersededResult{
			Fence: s.Fence, Worker: s.Worker, Outcome: uint32(s.Outcome),
			Result: s.Result, Truncated: s.Truncated, At: s.At,
		})
	}
	if x.Broadcast != nil {
		r.Broadcast = x.Broadcast.toProto()
	}
	if x.Target != nil {
		r.Target = x.Target.toProto()
	}
	return r
}

// IsPlainProto reports whether a task in a snapshot sets none of the rarely used fields (see
// RareExtras). It skips the fields that are set only together with a field that it does test.
func IsPlainProto(r *fsmpb.TaskRecord) bool {
	return r.Batch|r.Follows|r.FollowsBatch|r.ReplacedBy == 0 && r.UniqueKey == "" && r.Schedule == "" && r.Broadcast == nil && r.Target == nil &&
		r.TimeLimit == 0 && r.FollowUpBytes == 0 && r.Revision == 0 && r.Deferral == nil && r.Blobs == nil && !hasSteps(r) &&
		r.LastProgress == nil && r.KeyQueue == "" &&
		len(r.Avoids)+len(r.Require)+len(r.Needs)+len(r.After)+len(r.OnSuccess)+len(r.OnDead)+len(r.FollowUp)+len(r.Superseded) == 0
}

// ExtrasFromProto decodes the optional fields of a task in a snapshot, including its workflow
// steps. The result shares no memory with other tasks.
func ExtrasFromProto(r *fsmpb.TaskRecord) *TaskExtras {
	x := &TaskExtras{ConcurrencyKey: r.ConcurrencyKey, Labels: LabelsFromProto(r.Labels), Trace: newTrace(r.Traceparent, r.Tracestate)}
	x.RareExtras = &RareExtras{
		Require: LabelsFromProto(r.Require), Needs: AmountsFromProto(r.Needs), UniqueKey: r.UniqueKey,
		UntilStart: r.UniqueUntilStart, UntilResolved: r.UniqueUntilResolved, GPUs: GPUs(r.Gpus),
		Schedule: r.Schedule, FireTime: r.FireTime,
		Batch: r.Batch, AfterRun: r.AfterRun, Waiting: r.Waiting, Follows: r.Follows, FollowsBatch: r.FollowsBatch,
		OnSuccess: r.OnSuccess, OnDead: r.OnDead, Broadcast: broadcastFromProto(r.Broadcast), Target: targetFromProto(r.Target),
		Steps: stepsFromProto(r), Blobs: r.Blobs,
		TimeLimit: r.TimeLimit, TimeLimitAt: r.TimeLimitAt, BatchFirst: r.BatchFirst, BatchTotal: r.BatchTotal,
		FollowUpBytes: r.FollowUpBytes, Called: r.Called, ReadsInputs: r.ReadsInputs, Nested: r.Nested, ReplacedBy: r.ReplacedBy,
		Revision: r.Revision, Depth: r.Depth, FanOut: NewFanOut(r.FanOut, r.FanOutLimit), Deferral: r.Deferral,
		CancelSignal: r.CancelSignal, Avoids: slices.Clone(r.Avoids), LastProgress: r.LastProgress,
		KeyQueue: r.KeyQueue, HasSuccessor: r.HasSuccessor, FollowUp: r.FollowUp, OwedFollowUps: r.OwedFollowUps, Trigger: r.Trigger,
	}
	for i, id := range r.After {
		p := Parent{id, 1}
		if i < len(r.AfterGeneration) {
			p.Generation = r.AfterGeneration[i]
		}
		x.After = append(x.After, p)
	}
	for _, s := range r.Superseded {
		x.Superseded = append(x.Superseded, Superseded{
			Fence: s.Fence, Worker: s.Worker, Outcome: Outcome(s.Outcome),
			Result: s.Result, Truncated: s.Truncated, At: s.At,
		})
	}
	x.pool = poolName(x.Require, x.Needs)
	if x.hasNoFieldSet() {
		x.RareExtras = &NoRareExtras
	}
	return x
}
