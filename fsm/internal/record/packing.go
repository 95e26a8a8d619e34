package record

import (
	"bytes"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/packed"
)

// What a packed task has beside the fields that all have.
const (
	hasResult = 1 << iota
	hasOrdinaryExtras
	hasOtherExtras
)

// Packer encodes the heads of tasks, which is everything but their IDs and payloads. The zero value is ready for use.
//
// The fields of ordinary tasks are written one after the other. All others are written as in a snapshot, so a new rare
// field needs no change here.
type Packer struct {
	last  *Options
	bytes []byte
	all   map[*Options][]byte
}

// AppendHead appends the head of t.
func (p *Packer) AppendHead(w *packed.HeadWriter, t *Task) {
	var has uint64
	if !t.noResult() {
		has |= hasResult
	}
	switch x := t.Extras; {
	case x == nil:
	case x.Plain() || x.isOrdinary():
		has |= hasOrdinaryExtras
	default:
		has |= hasOtherExtras
	}
	w.Uvarint(uint64(t.State)<<3 | has)
	w.Bytes(p.packedOptions(t.Options))
	w.Uint64(uint64(t.submittedHash))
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
	if has&hasResult != 0 {
		w.Bytes(t.Result)
		w.String(t.ResultContentType)
		w.String(t.Error)
		w.String(t.Reason)
	}
	switch x := t.Extras; {
	case has&hasOrdinaryExtras != 0:
		x.appendOrdinary(w)
	case has&hasOtherExtras != 0:
		w.Message(x.toProto())
		if x.Steps != nil {
			w.Message(x.Steps.toProto())
		}
	}
}

// packedOptions is Options.appendPacked with a cache.
func (p *Packer) packedOptions(o *Options) []byte {
	if o == p.last {
		return p.bytes
	}
	p.last = o
	p.bytes = p.all[o]
	if p.bytes == nil {
		if p.all == nil || len(p.all) >= maxCachedOptions {
			p.all = make(map[*Options][]byte)
		}
		p.bytes = o.appendPacked(nil)
		p.all[o] = p.bytes
	}
	return p.bytes
}

// Unpacker decodes what a Packer has written. It caches options and strings, so that neighbouring tasks share them. The
// zero value is ready for use.
type Unpacker struct {
	options                  map[string]*Options
	last                     *Options
	lastBytes                []byte
	worker, boot, resultType string
}

// Buffer is reusable memory into which an ordinary task is decoded without allocations.
type Buffer struct {
	endedTask
	extras ordinaryExtras
}

// Unpack decodes a task into a buffer, or into new memory if into is nil. It returns nil if the head is malformed. The
// task refers to payload, but not to head.
func (r *Unpacker) Unpack(id uint64, head, payload []byte, into *Buffer) *Task {
	c := packed.NewHeadReader(head)
	has := c.Uvarint()
	var own *endedTask
	if into != nil {
		own = &into.endedTask
	} else {
		own = new(endedTask)
	}
	t := &own.Task
	*t = Task{ID: id, State: State(has >> 3), Payload: payload, Attempt: &NoAttempt, ResultFields: &NoResultFields}
	t.Options = r.optionsOf(c.Bytes())
	t.submittedHash = base.Hash(c.Uint64())
	t.SubmittedAt = int64(c.Uint64())
	t.EligibleAt = t.SubmittedAt + c.Varint()
	t.ExpiresAt = c.Varint()
	t.FinishedAt = c.Varint()
	t.Generation = uint32(c.Uvarint())
	t.Attempts = uint32(c.Uvarint())
	t.Failures = uint32(c.Uvarint())
	t.Crashes = uint32(c.Uvarint())
	t.SoloCrashes = uint32(c.Uvarint())
	t.RequestID = c.String("")
	if n := c.Count(); n == 1 {
		t.Ended = own.ended[:]
	} else if n > 1 {
		t.Ended = make([]EndedAttempt, n)
	}
	for i := range t.Ended {
		e := &t.Ended[i]
		e.Fence = c.Uvarint()
		e.Worker = c.String(r.worker)
		e.Boot = c.String(r.boot)
		e.Cause = Cause(c.Uvarint())
		e.Verb = Verb(c.Uvarint())
		e.Digest = c.Uint64()
		e.StartedAt = t.SubmittedAt + c.Varint()
		e.At = e.StartedAt + c.Varint()
		e.Error = c.String("")
		r.worker = e.Worker
		r.boot = e.Boot
	}
	if has&hasResult != 0 {
		t.ResultFields = &ResultFields{Result: CloneBytes(c.Bytes()), ResultContentType: c.String(r.resultType), Error: c.String(""), Reason: c.String("")}
		r.resultType = t.ResultContentType
	}
	switch {
	case has&hasOrdinaryExtras != 0 && into != nil:
		t.Extras = into.extras.decode(&c)
	case has&hasOrdinaryExtras != 0:
		t.Extras = new(ordinaryExtras).decode(&c)
	case has&hasOtherExtras != 0:
		var record fsmpb.TaskRecord
		if proto.Unmarshal(c.Take(len(c.Rest())), &record) != nil {
			return nil
		}
		t.Extras = ExtrasFromProto(&record)
	}
	if !c.Done() || t.Options == nil || t.State > Cancelled {
		return nil
	}
	return t
}

// CloneBytes returns a copy of b; nil if it is empty.
func CloneBytes(b []byte) []byte {
	if len(b) == 0 {
		return nil
	}
	return bytes.Clone(b)
}

// maxCachedOptions is how many different options a Packer or an Unpacker caches.
const maxCachedOptions = 1 << 12

// optionsOf is unpackOptions with a cache.
func (r *Unpacker) optionsOf(b []byte) *Options {
	if r.last != nil && bytes.Equal(b, r.lastBytes) {
		return r.last
	}
	o := r.options[string(b)]
	if o == nil {
		o = unpackOptions(b)
		if r.last != nil { // most readers read one task
			if r.options == nil || len(r.options) >= maxCachedOptions {
				r.options = make(map[string]*Options)
			}
			r.options[string(b)] = o
		}
	}
	r.last = o
	r.lastBytes = append(r.lastBytes[:0], b...)
	return o
}
