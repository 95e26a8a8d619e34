package record

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/packed"
)

// This file encodes the optional fields that applications commonly set: keys, labels, a trace, a
// batch and a deadline. They are written in a fixed order (the fixed layout), without protobuf.

// taskExtrasStorage holds a TaskExtras together with the memory for its labels and its trace, so
// that all of them need only one allocation.
type taskExtrasStorage struct {
	TaskExtras
	labels      [2]Label
	trace       Trace
	traceParent [32]byte
	// reusedRareExtras is allocated by the first decoded task that needs a RareExtras. Later tasks
	// that are decoded into this storage reuse it.
	reusedRareExtras *RareExtras
}

// fitsFixedLayout reports whether x can be encoded in the fixed order of appendFixedLayout, instead
// of as protobuf. That is the case if x has nothing but a batch, a unique key and a time limit.
func (x *RareExtras) fitsFixedLayout() bool {
	return x.Schedule == "" && x.pool == "" && x.Follows|x.FollowsBatch|uint64(x.FireTime) == 0 && !x.AfterRun && !x.Waiting &&
		x.Broadcast == nil && x.Target == nil && x.Steps == nil && x.Revision == 0 && x.Depth == 0 && x.FanOut == nil &&
		x.Deferral == nil && x.CancelSignal == "" && x.LastProgress == nil && !x.UntilResolved &&
		x.Blobs == nil && x.BatchFirst == 0 && x.BatchTotal == 0 && x.FollowUpBytes == 0 && x.GPUs == 0 && !x.Called &&
		!x.ReadsInputs && !x.Nested && x.ReplacedBy == 0 && x.KeyQueue == "" && !x.HasSuccessor && x.OwedFollowUps == 0 && x.Trigger == nil &&
		len(x.Avoids)+len(x.Require)+len(x.Needs)+len(x.After)+len(x.OnSuccess)+len(x.OnDead)+len(x.FollowUp)+len(x.Superseded) == 0
}

func (x *RareExtras) hasNoFieldSet() bool {
	return x.Batch == 0 && x.UniqueKey == "" && !x.UntilStart && x.TimeLimit|x.TimeLimitAt == 0 && x.fitsFixedLayout()
}

func (x *TaskExtras) appendFixedLayout(w *packed.HeadWriter) {
	var trace Trace
	if x.Trace != nil {
		trace = *x.Trace
	}
	w.Uvarint(x.Batch)
	w.Uvarint(base.Bit(x.UntilStart))
	w.Varint(x.TimeLimit)
	w.Varint(x.TimeLimitAt)
	w.Bytes(trace.Parent)
	w.String(trace.State)
	w.String(x.ConcurrencyKey)
	w.String(x.UniqueKey)
	w.Uvarint(uint64(len(x.Labels)))
	for _, label := range x.Labels {
		w.String(label.Key)
		w.String(label.Value)
	}
}

// decodeFixedLayout reads the optional fields of a task that appendFixedLayout has written, and
// stores them in o. These fields must be the last part of r's input.
func (o *taskExtrasStorage) decodeFixedLayout(r *packed.HeadReader) *TaskExtras {
	x := &o.TaskExtras
	batch := r.Uvarint()
	untilStart := r.Uvarint() != 0
	limit := r.Varint()
	limitAt := r.Varint()
	o.trace.Parent = append(o.traceParent[:0], r.Bytes()...)
	backing := string(r.Rest()) // the strings share one allocation
	readString := func() string {
		n := len(r.Bytes())
		end := len(backing) - len(r.Rest())
		return backing[end-n : end]
	}
	o.trace.State = readString()
	x.ConcurrencyKey = readString()
	x.Trace = nil
	x.Labels = nil
	x.RareExtras = &NoRareExtras
	key := readString()
	if key != "" || batch != 0 || untilStart || limit|limitAt != 0 {
		if o.reusedRareExtras == nil {
			o.reusedRareExtras = new(RareExtras)
		}
		x.RareExtras = o.reusedRareExtras
		x.UniqueKey = key
		x.Batch = batch
		x.UntilStart = untilStart
		x.TimeLimit = limit
		x.TimeLimitAt = limitAt
	}
	if len(o.trace.Parent) > 0 {
		x.Trace = &o.trace
	}
	n := r.Count()
	if n > 0 {
		x.Labels = o.allocLabels(n)
	}
	for i := range x.Labels {
		x.Labels[i] = Label{readString(), readString()}
	}
	return x
}

// PlainExtrasFromSpec returns a TaskExtras with the concurrency key, labels and trace of a
// submitted task. It leaves all other optional fields unset.
func PlainExtrasFromSpec(spec *fsmpb.TaskSpec) *TaskExtras {
	o := new(taskExtrasStorage)
	o.ConcurrencyKey = spec.GetConcurrencyKey()
	o.RareExtras = &NoRareExtras
	if n := len(spec.GetLabels()); n > 0 {
		o.Labels = labelsFromProtoInto(o.allocLabels(n), spec.GetLabels())
	}
	if parent := spec.GetTraceparent(); len(parent) > 0 {
		o.trace = Trace{parent, spec.GetTracestate()}
		o.Trace = &o.trace
	}
	return &o.TaskExtras
}

func (o *taskExtrasStorage) allocLabels(n int) []Label {
	if n > len(o.labels) {
		return make([]Label, n)
	}
	return o.labels[:n:n]
}
