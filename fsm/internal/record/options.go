package record

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/internal/codec/protofast"
)

// To add an option that tasks store, change this file and the method of fsm.Machine in
// fsm/task_submit.go that builds the Options. TestEveryOptionIsKept and TestEveryOptionIsSubmitted
// detect an omission.

// Options are the settings of a task, taken from its submit or else from its queue. Tasks share
// them, so a change must replace the whole struct.
type Options struct {
	Queue       string
	Kind        string
	ContentType string
	Priority    int32
	MaxAttempts uint32
	Timeout     int64
	BackoffBase int64
	BackoffMax  int64
	Retain      int64
	Program     string // the program of a task of the kind "command", or "" if unknown
	Maker       uint64 // the number of the token that submitted the task, or 0
	// QueueRetain means that the task was submitted without a retention period of its own (Retain).
	// If the task becomes Dead, its queue's retention for dead letters then applies. QueueRetain
	// requires feature level 3.
	QueueRetain bool
	HasSteps    bool // the task has recorded steps other than signals
	// HasBlobs means that the worker must download blobs to run the task. HasBlobs and HasSteps are
	// the only options that are not part of a task's hash.
	HasBlobs bool
	// Defaults lists options that the submit has left unset. It requires feature level 8.
	Defaults Defaults
	// Saga requires feature level 8.
	Saga SagaState
	// AfterKill is the state in which the task finishes because it, or a workflow above it, was
	// killed. Neither the task nor its child tasks then compensate. It is set only for a task that had
	// a saga, an attempt or child tasks. A manual retry resets it to 0. It requires feature level 8.
	AfterKill State
	// CutOff means that an attempt of a saga or of a child task may have had an effect that is not
	// recorded (see fsm/task_cut_off.go). It requires feature level 8.
	CutOff bool
	// Spared means that a saga has given up this child task, and lets it finish its attempt. A manual
	// retry resets it. It requires feature level 8.
	Spared bool

	// CompleteOutput tells workers not to drop any of the task's output. It requires feature level
	// 4.
	CompleteOutput bool

	// ArchiveLimit is how long the archive may retain the task after it has finished. If it is 0,
	// only the archive's own period applies. It is set only in the archive's copy of a task, from
	// feature level 7 on.
	ArchiveLimit int64
}

// Defaults is a set of a task's options.
type Defaults uint8

// The bits of Defaults. The first three options follow the settings of the task's queue.
const (
	UnsetMaxAttempts Defaults = 1 << iota
	UnsetBackoffBase
	UnsetBackoffMax
	UnsetTimeout // the queue had no timeout either

	AllDefaults = UnsetMaxAttempts | UnsetBackoffBase | UnsetBackoffMax | UnsetTimeout
)

// Describe writes the options into a spec. The spec then points into o, so the caller must not
// change the values through it.
func (o *Options) Describe(s *fsmpb.TaskSpec) {
	s.Queue = o.Queue
	s.Kind = o.Kind
	s.ContentType = o.ContentType
	s.Program = o.Program
	s.Priority = &o.Priority
	s.MaxAttempts = &o.MaxAttempts
	s.Timeout = &o.Timeout
	s.Retain = &o.Retain
	s.BackoffBase = &o.BackoffBase
	s.BackoffMax = &o.BackoffMax
	s.CompleteOutput = o.CompleteOutput
}

// hashSinceLevel2 adds the options that feature level 1 does not have to the hash. An option is
// added only if it is set, so that older hashes stay valid.
func (o *Options) hashSinceLevel2(h base.Hash) base.Hash {
	if o.Program != "" {
		h = h.Text(o.Program)
	}
	if o.Maker != 0 {
		h = h.Word(o.Maker)
	}
	if o.QueueRetain {
		h = h.Word(1)
	}
	if o.CompleteOutput {
		h = h.Word(2)
	}
	if o.Defaults != 0 {
		h = h.Word(uint64(o.Defaults) << 8)
	}
	return h
}

// writeOptionsSinceLevel2 appends the options that feature level 1 does not have, as fields of a
// fsmpb.TaskRecord.
func (e *SnapshotEncoder) writeOptionsSinceLevel2(o *Options) {
	e.Text(112, o.Program)
	e.Number(113, o.Maker)
	e.Bool(114, o.QueueRetain)
	e.Bool(116, o.CompleteOutput)
	e.Number(117, uint64(o.Defaults))
	e.Number(118, uint64(o.Saga))
	e.Number(119, uint64(o.AfterKill))
}

// OptionsFromProto returns the options of a task in a snapshot.
func OptionsFromProto(r *fsmpb.TaskRecord, queue string) Options {
	return Options{
		Queue: queue, Kind: r.Kind, ContentType: r.ContentType, Priority: r.Priority,
		Timeout: r.Timeout, MaxAttempts: r.MaxAttempts, BackoffBase: r.BackoffBase, BackoffMax: r.BackoffMax,
		Retain: r.Retain, QueueRetain: r.QueueRetain, Program: r.Program, Maker: r.Maker, CompleteOutput: r.CompleteOutput,
		Defaults: Defaults(r.Defaults), Saga: SagaState(r.Saga), AfterKill: State(r.AfterKill), CutOff: r.CutOff, Spared: r.Spared,
		HasSteps: slices.ContainsFunc(r.Steps, func(s *fsmpb.StepRecord) bool { return StepKind(s.Kind) != StepSignal }),
		HasBlobs: InputBlobBytes(r.Blobs) > 0 || slices.ContainsFunc(r.Steps, handlerNeedsBlob),
	}
}

// handlerNeedsBlob reports whether a worker must download a blob to replay a step that is stored in
// a snapshot. It must agree with Task.NeedsBlobs, or a restarted master would assign tasks
// differently from the others.
func handlerNeedsBlob(r *fsmpb.StepRecord) bool {
	step := Step{Kind: StepKind(r.Kind)}
	return r.Blob != "" && !step.IsPublished()
}

// AppendPacked appends the options as a packed task stores them, in protobuf's wire format.
func (o *Options) AppendPacked(b []byte) []byte {
	w := protofast.Writer{Buf: b}
	w.Text(1, o.Queue)
	w.Text(2, o.Kind)
	w.Text(3, o.ContentType)
	w.Number(4, protowire.EncodeZigZag(int64(o.Priority)))
	w.Number(5, uint64(o.MaxAttempts))
	w.Number(6, uint64(o.Timeout))
	w.Number(7, uint64(o.BackoffBase))
	w.Number(8, uint64(o.BackoffMax))
	w.Number(9, uint64(o.Retain))
	w.Text(10, o.Program)
	w.Number(11, o.Maker)
	w.Bool(12, o.QueueRetain)
	w.Bool(13, o.HasSteps)
	w.Bool(15, o.CompleteOutput)
	w.Bool(16, o.HasBlobs)
	w.Number(17, uint64(o.ArchiveLimit))
	w.Number(18, uint64(o.Defaults))
	w.Number(19, uint64(o.Saga))
	w.Number(20, uint64(o.AfterKill))
	w.Bool(21, o.CutOff)
	w.Bool(22, o.Spared)
	return w.Buf
}

// UnpackOptions is the inverse of AppendPacked. It returns nil if b is malformed.
func UnpackOptions(b []byte) *Options {
	o := new(Options)
	f := protofast.Read(b)
	for f.Next() {
		switch f.Num {
		case 1:
			o.Queue = string(f.Body())
		case 2:
			o.Kind = string(f.Body())
		case 3:
			o.ContentType = string(f.Body())
		case 4:
			o.Priority = int32(protowire.DecodeZigZag(f.Number()))
		case 5:
			o.MaxAttempts = uint32(f.Number())
		case 6:
			o.Timeout = int64(f.Number())
		case 7:
			o.BackoffBase = int64(f.Number())
		case 8:
			o.BackoffMax = int64(f.Number())
		case 9:
			o.Retain = int64(f.Number())
		case 10:
			o.Program = string(f.Body())
		case 11:
			o.Maker = f.Number()
		case 12:
			o.QueueRetain = f.Number() != 0
		case 13:
			o.HasSteps = f.Number() != 0
		case 15:
			o.CompleteOutput = f.Number() != 0
		case 16:
			o.HasBlobs = f.Number() != 0
		case 17:
			o.ArchiveLimit = int64(f.Number())
		case 18:
			o.Defaults = Defaults(f.Number())
		case 19:
			o.Saga = SagaState(f.Number())
		case 20:
			o.AfterKill = State(f.Number())
		case 21:
			o.CutOff = f.Number() != 0
		case 22:
			o.Spared = f.Number() != 0
		default:
			f.Fail()
		}
	}
	if !f.OK() {
		return nil
	}
	return o
}
