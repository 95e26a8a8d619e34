package record

import (
	"cmp"
	"encoding/binary"
	"math/bits"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Class describes the capabilities that a worker needs to run a task: the task's kind, the program
// of a command if that is known, and protocol features.
type Class struct {
	Kind, Program string
	Steps         bool // the worker must support durable steps, because the task has recorded some
	Blobs         bool // the worker must be able to download blobs
	Compensation  bool // the worker must know that the task runs only to compensate
}

// String describes the class for users, as in "command ffmpeg with steps".
func (c Class) String() string {
	s := c.Kind
	if c.Program != "" {
		s += " " + c.Program
	}
	if c.Steps {
		s += " with steps"
	}
	if c.Blobs {
		s += " with large values"
	}
	if c.Compensation {
		s += " with compensations"
	}
	return s
}

// Encode returns the kind and the program as a snapshot stores them. A kind contains no line break.
func (c Class) Encode() string {
	if c.Program == "" {
		return c.Kind
	}
	return c.Kind + "\n" + c.Program
}

// DecodeClass is the inverse of Class.Encode.
func DecodeClass(text string) Class {
	kind, program, _ := strings.Cut(text, "\n")
	return Class{Kind: kind, Program: program}
}

// Class returns the capabilities that a worker needs to run a task with these options.
func (o *Options) Class() Class {
	return Class{Kind: o.Kind, Program: o.Program, Steps: o.HasSteps, Blobs: o.HasBlobs, Compensation: o.MustCompensate()}
}

// Amount is a quantity of a named resource, which a task requests or a worker offers.
type Amount struct {
	Name string
	N    uint64
}

// Compare orders amounts by name, and then by quantity.
func (a Amount) Compare(b Amount) int {
	return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.N, b.N))
}

// AmountsFromProto returns amounts in canonical form: sorted, without duplicates and without zeros.
func AmountsFromProto(in []*fsmpb.Amount) []Amount {
	if len(in) == 0 {
		return nil
	}
	out := make([]Amount, 0, len(in))
	for _, a := range in {
		if a.GetAmount() > 0 {
			out = append(out, Amount{a.GetName(), a.GetAmount()})
		}
	}
	slices.SortFunc(out, Amount.Compare)
	return slices.CompactFunc(out, func(a, b Amount) bool { return a.Name == b.Name })
}

// AmountsToProto converts amounts to their form in a snapshot.
func AmountsToProto(in []Amount) (out []*fsmpb.Amount) {
	for _, a := range in {
		out = append(out, &fsmpb.Amount{Name: a.Name, Amount: a.N})
	}
	return out
}

// Needs returns the resources that t requests, which is nil for most tasks.
func (t *Task) Needs() []Amount {
	if t.Extras.IsPlain() {
		return nil
	}
	return t.Extras.Needs
}

// PoolName returns a string that encodes the worker labels and resources that the task requires. A
// queue puts the ready tasks with the same string into one group, called a pool.
func (x *RareExtras) PoolName() string { return x.pool }

// UpdatePoolName recomputes the string that encodes the task's required worker labels and resources
// (see PoolName). Call it after changing x.Require or x.Needs.
func (x *RareExtras) UpdatePoolName() { x.pool = poolName(x.Require, x.Needs) }

// SharePool saves memory by sharing the task's requirements with other tasks. It replaces the
// required worker labels, the required resources and the string that encodes them (see PoolName)
// with equal values that other tasks already use.
func (x *RareExtras) SharePool(name string, require []Label, needs []Amount) {
	x.pool = name
	x.Require = require
	x.Needs = needs
}

// poolName encodes required labels and resources as one string, which differs for different requirements. It is empty
// if there are none.
func poolName(labels []Label, needs []Amount) string {
	var b []byte
	if len(needs) > 0 {
		// Start the resources with the bytes 0x80 0, so that they cannot be mistaken for a label. A
		// label starts with its length as a varint, and the encoder never produces these bytes.
		b = append(b, 0x80, 0, byte(len(needs)))
	}
	for _, a := range needs {
		b = binary.AppendUvarint(b, uint64(len(a.Name)))
		b = binary.AppendUvarint(append(b, a.Name...), a.N)
	}
	for _, label := range labels {
		b = label.Append(b)
	}
	return string(b)
}

// GPUs is a set of a session's GPUs. Bit i stands for GPU number i.
type GPUs uint64

// Numbers returns the GPU numbers in ascending order, or nil if the set is empty.
func (g GPUs) Numbers() (out []uint32) {
	for ; g != 0; g &= g - 1 {
		out = append(out, uint32(bits.TrailingZeros64(uint64(g))))
	}
	return out
}

// GPUs returns the GPUs that t's latest attempt was given.
func (t *Task) GPUs() GPUs {
	if t.Extras.IsPlain() {
		return 0
	}
	return t.Extras.GPUs
}

// NeedsSameWorker reports whether the same sessions could run both tasks.
func (t *Task) NeedsSameWorker(other *Task) bool {
	pool := func(t *Task) string {
		if t.Extras == nil {
			return ""
		}
		return t.Extras.pool
	}
	return t.Queue == other.Queue && t.Class() == other.Class() && pool(t) == pool(other) && t.Target() == nil &&
		other.Target() == nil
}
