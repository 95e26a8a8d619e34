package record

import (
	"bytes"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/packed"
)

// These flags say which optional parts a packed task has.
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
	last  *Options            // the options that were encoded last
	bytes []byte              // the encoding of last
	all   map[*Options][]byte // cached encodings
}

// AppendHead appends the head of t.
func (p *Packer) AppendHead(w *packed.HeadWriter, t *Task) {
	var has uint64
	if !t.noResult() {
		has |= hasResult
	}
	switch x := t.Extras; {
	case x == nil:
	case x.IsPlain() || x.isOrdinary():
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

// packedOptions is Options.AppendPacked with a cache.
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
		p.bytes = o.AppendPacked(nil)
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
func (u *Unpacker) Unpack(id uint64, head, payload []byte, into *Buffer) *Task {
	r := packed.NewHeadReader(head)
	has := r.Uvarint()
	var own *endedTask
	if into != nil {
		own = &into.endedTask
	} else {
		own = new(endedTask)
	}
	t := &own.Task
	*t = Task{ID: id, State: State(has >> 3), Payload: payload, Attempt: &NoAttempt, ResultFields: &NoResultFields}
	t.Options = u.optionsOf(r.Bytes())
	t.submittedHash = base.Hash(r.Uint64())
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
		t.Ended = own.ended[:]
	} else if n > 1 {
		t.Ended = make([]EndedAttempt, n)
	}
	for i := range t.Ended {
		e := &t.Ended[i]
		e.Fence = r.Uvarint()
		e.Worker = r.String(u.worker)
		e.Boot = r.String(u.boot)
		e.Cause = Cause(r.Uvarint())
		e.Verb = Verb(r.Uvarint())
		e.Digest = r.Uint64()
		e.StartedAt = t.SubmittedAt + r.Varint()
		e.At = e.StartedAt + r.Varint()
		e.Error = r.String("")
		u.worker = e.Worker
		u.boot = e.Boot
	}
	if has&hasResult != 0 {
		t.ResultFields = &ResultFields{
			Result:            CloneBytes(r.Bytes()),
			ResultContentType: r.String(u.resultType),
			Error:             r.String(""),
			Reason:            r.String(""),
		}
		u.resultType = t.ResultContentType
	}
	switch {
	case has&hasOrdinaryExtras != 0 && into != nil:
		t.Extras = into.extras.decode(&r)
	case has&hasOrdinaryExtras != 0:
		t.Extras = new(ordinaryExtras).decode(&r)
	case has&hasOtherExtras != 0:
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

// CloneBytes returns a copy of b; nil if it is empty.
func CloneBytes(b []byte) []byte {
	if len(b) == 0 {
		return nil
	}
	return bytes.Clone(b)
}

// maxCachedOptions is how many different options a Packer or an Unpacker caches.
const maxCachedOptions = 1 << 12

// optionsOf is UnpackOptions with a cache.
func (u *Unpacker) optionsOf(b []byte) *Options {
	if u.last != nil && bytes.Equal(b, u.lastBytes) {
		return u.last
	}
	o := u.options[string(b)]
	if o == nil {
		o = UnpackOptions(b)
		if u.last != nil { // most readers read one task
			if u.options == nil || len(u.options) >= maxCachedOptions {
				u.options = make(map[string]*Options)
			}
			u.options[string(b)] = o
		}
	}
	u.last = o
	u.lastBytes = append(u.lastBytes[:0], b...)
	return o
}
