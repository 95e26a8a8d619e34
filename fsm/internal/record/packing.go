package record

import (
	"bytes"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/packed"
)

// These flags specify which optional parts a packed task has.
const (
	hasResult = 1 << iota
	hasOptionalFieldsInFixedLayout
	hasOptionalFieldsInProtobuf
)

// Packer encodes tasks for a packed.Store. It writes every field of a task except the ID and the
// payload. The zero value is ready for use.
//
// The common fields are written in a fixed order. They include some optional fields, such as keys
// and labels (see packing_extras.go). If a task sets any other field, all of its optional fields
// (TaskExtras) are written as protobuf instead, as in a snapshot. A new, rarely used field
// therefore needs no change here.
type Packer struct {
	lastEncodedOptions *Options
	lastEncoding       []byte              // the encoding of lastEncodedOptions
	encodingByOptions  map[*Options][]byte // a cache
}

// AppendHead appends the encoding of t without its ID and its payload.
func (p *Packer) AppendHead(w *packed.HeadWriter, t *Task) {
	var flags uint64
	if !t.isEmptyResult() {
		flags |= hasResult
	}
	switch x := t.Extras; {
	case x == nil:
	case x.IsPlain() || x.fitsFixedLayout():
		flags |= hasOptionalFieldsInFixedLayout
	default:
		flags |= hasOptionalFieldsInProtobuf
	}
	w.Uvarint(uint64(t.State)<<3 | flags)
	w.Bytes(p.packedOptions(t.Options))
	w.Uint64(uint64(t.stableFieldsHash))
	w.Uint64(uint64(t.SubmittedAt))
	w.Varint(t.EligibleAt - t.SubmittedAt)
	w.Varint(t.ExpiresAt)
	w.Varint(t.FinishedAt)
	for _, n := range [...]uint32{t.Generation, t.Attempts, t.Failures, t.Crashes, t.SoloCrashes} {
		w.Uvarint(uint64(n))
	}
	w.String(t.RequestID)
	w.Uvarint(uint64(len(t.Ended)))
	for i := range t.Ended {
		e := &t.Ended[i]
		w.Uvarint(e.Fence)
		w.String(e.Worker)
		w.String(e.Boot)
		w.Uvarint(uint64(e.Cause))
		w.Uvarint(uint64(e.Verb))
		w.Uint64(e.Digest)
		w.Varint(e.StartedAt - t.SubmittedAt)
		w.Varint(e.At - e.StartedAt)
		w.String(e.Error)
	}
	if flags&hasResult != 0 {
		w.Bytes(t.Result)
		w.String(t.ResultContentType)
		w.String(t.Error)
		w.String(t.Reason)
	}
	switch x := t.Extras; {
	case flags&hasOptionalFieldsInFixedLayout != 0:
		x.appendFixedLayout(w)
	case flags&hasOptionalFieldsInProtobuf != 0:
		w.Message(x.toProto())
		if x.Steps != nil {
			w.Message(x.Steps.toProto())
		}
	}
}

// packedOptions is Options.AppendPacked with a cache.
func (p *Packer) packedOptions(o *Options) []byte {
	if o == p.lastEncodedOptions {
		return p.lastEncoding
	}
	p.lastEncodedOptions = o
	p.lastEncoding = p.encodingByOptions[o]
	if p.lastEncoding == nil {
		if p.encodingByOptions == nil || len(p.encodingByOptions) >= maxCachedOptions {
			p.encodingByOptions = make(map[*Options][]byte)
		}
		p.lastEncoding = o.AppendPacked(nil)
		p.encodingByOptions[o] = p.lastEncoding
	}
	return p.lastEncoding
}

// Unpacker decodes the tasks that a Packer has encoded. It caches options and strings, so that
// neighbouring tasks share them. The zero value is ready for use.
type Unpacker struct {
	optionsByEncoding                                      map[string]*Options
	lastOptions                                            *Options
	lastEncoding                                           []byte
	lastWorker, lastWorkerProcessID, lastResultContentType string
}

// Buffer is reusable memory for decoding a task. A task that uses only common fields is decoded
// into it without allocations.
type Buffer struct {
	taskWithEndedAttempt
	optionalFields taskExtrasStorage
}

// Unpack decodes a task. head holds all of the task's fields except the ID and the payload, as
// Packer.AppendHead has encoded them. Unpack returns nil if head is malformed.
//
// The task is decoded into the buffer into, or into new memory if that is nil. The task aliases
// payload, but not head.
func (u *Unpacker) Unpack(id uint64, head, payload []byte, into *Buffer) *Task {
	r := packed.NewHeadReader(head)
	flags := r.Uvarint()
	var storage *taskWithEndedAttempt
	if into != nil {
		storage = &into.taskWithEndedAttempt
	} else {
		storage = new(taskWithEndedAttempt)
	}
	t := &storage.Task
	*t = Task{ID: id, State: State(flags >> 3), Payload: payload, Attempt: &NoAttempt, ResultFields: &NoResultFields}
	t.Options = u.unpackOptions(r.Bytes())
	t.stableFieldsHash = base.Hash(r.Uint64())
	t.SubmittedAt = int64(r.Uint64())
	t.EligibleAt = t.SubmittedAt + r.Varint()
	t.ExpiresAt = r.Varint()
	t.FinishedAt = r.Varint()
	t.Generation = uint32(r.Uvarint())
	t.Attempts = uint32(r.Uvarint())
	t.Failures = uint32(r.Uvarint())
	t.Crashes = uint32(r.Uvarint())
	t.SoloCrashes = uint32(r.Uvarint())
	t.RequestID = r.String("")
	if n := r.Count(); n == 1 {
		t.Ended = storage.firstEndedAttempt[:]
	} else if n > 1 {
		t.Ended = make([]EndedAttempt, n)
	}
	for i := range t.Ended {
		e := &t.Ended[i]
		e.Fence = r.Uvarint()
		e.Worker = r.String(u.lastWorker)
		e.Boot = r.String(u.lastWorkerProcessID)
		e.Cause = Cause(r.Uvarint())
		e.Verb = Verb(r.Uvarint())
		e.Digest = r.Uint64()
		e.StartedAt = t.SubmittedAt + r.Varint()
		e.At = e.StartedAt + r.Varint()
		e.Error = r.String("")
		u.lastWorker = e.Worker
		u.lastWorkerProcessID = e.Boot
	}
	if flags&hasResult != 0 {
		t.ResultFields = &ResultFields{
			Result:            CloneBytes(r.Bytes()),
			ResultContentType: r.String(u.lastResultContentType),
			Error:             r.String(""),
			Reason:            r.String(""),
		}
		u.lastResultContentType = t.ResultContentType
	}
	switch {
	case flags&hasOptionalFieldsInFixedLayout != 0 && into != nil:
		t.Extras = into.optionalFields.decodeFixedLayout(&r)
	case flags&hasOptionalFieldsInFixedLayout != 0:
		t.Extras = new(taskExtrasStorage).decodeFixedLayout(&r)
	case flags&hasOptionalFieldsInProtobuf != 0:
		var record fsmpb.TaskRecord
		if proto.Unmarshal(r.Take(len(r.Rest())), &record) != nil {
			return nil
		}
		t.Extras = ExtrasFromProto(&record)
	}
	if !r.Done() || t.Options == nil || t.State > Cancelled {
		return nil
	}
	return t
}

// CloneBytes returns a copy of b, or nil if b is empty.
func CloneBytes(b []byte) []byte {
	if len(b) == 0 {
		return nil
	}
	return bytes.Clone(b)
}

// maxCachedOptions is how many different options a Packer or an Unpacker caches.
const maxCachedOptions = 1 << 12

// unpackOptions is UnpackOptions with a cache.
func (u *Unpacker) unpackOptions(b []byte) *Options {
	if u.lastOptions != nil && bytes.Equal(b, u.lastEncoding) {
		return u.lastOptions
	}
	o := u.optionsByEncoding[string(b)]
	if o == nil {
		o = UnpackOptions(b)
		// Most Unpackers decode only one task, so the first call does not allocate the map.
		if u.lastOptions != nil {
			if u.optionsByEncoding == nil || len(u.optionsByEncoding) >= maxCachedOptions {
				u.optionsByEncoding = make(map[string]*Options)
			}
			u.optionsByEncoding[string(b)] = o
		}
	}
	u.lastOptions = o
	u.lastEncoding = append(u.lastEncoding[:0], b...)
	return o
}
