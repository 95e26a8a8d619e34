package fsm

import (
	"bytes"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/packed"
)

// taskTable holds the tasks by id.
type taskTable = packed.Store[Task]

// taskFormat packs tasks. Fields that ordinary tasks have are written one after the other. All others
// are written as a snapshot has them, so a new one needs nothing here.
type taskFormat struct{}

const (
	// About what a record takes without its payload, and what extras add.
	taskBytes   = 256
	extrasBytes = 256
	rareBytes   = 384
	// maxPackedParts is how many steps, waits and parents a task may have to be packed. Each Get would
	// decode them all, and each of them is a reason for one.
	maxPackedParts = 64
)

// What a packed task has beside the fields that all have.
const (
	hasResult = 1 << iota
	hasOrdinaryExtras
	hasOtherExtras
)

// MemorySize keeps those tasks as records that are about to change, and those that share a payload.
func (taskFormat) MemorySize(t *Task) int {
	if t.Attempt != &noAttempt && *t.Attempt != noAttempt {
		return 0
	}
	n := taskBytes + len(t.Payload) + len(t.Result)
	if t.Extras == nil || t.Extras.shared != 0 {
		return n
	}
	if n += extrasBytes; t.Extras.Plain() {
		return n
	}
	s := t.Steps()
	if t.broadcast() != nil || t.target() != nil || len(s.Done)+len(s.Waits)+len(s.Calls)+len(t.Extras.After) > maxPackedParts {
		return 0
	}
	return n + rareBytes + s.bytes
}

func (taskFormat) Class(t *Task) packed.Class {
	if t.State.Terminal() {
		return packed.Finished
	}
	return packed.Waiting
}

func (taskFormat) Outline(t *Task) any {
	if t.State != Scheduled || !t.Extras.Plain() || t.concurrencyKey() != "" || len(t.Payload) >= bytesPerTransition {
		return nil
	}
	if like := delayedTask(t.ID, t.EligibleAt, t.Options); like.hashChanging() != t.hashChanging() {
		return nil
	}
	return t.Options
}

func (taskFormat) Payload(t *Task) []byte { return t.Payload }

func (taskFormat) NewEncoder() packed.Encoder[Task] { return new(headEncoder) }
func (taskFormat) NewDecoder() packed.Decoder[Task] { return new(taskDecoder) }

// taskDecoder implements packed.Decoder for tasks.
type taskDecoder struct {
	unpacker taskReader
	buffers  []taskBuffer
}

func (d *taskDecoder) Decode(id uint64, head, payload []byte, buffer int) *Task {
	if buffer == packed.NoBuffer {
		return d.unpacker.unpack(id, head, payload, nil)
	}
	if buffer >= len(d.buffers) { // earlier tasks stay valid in the old array
		d.buffers = make([]taskBuffer, 2*buffer+1)
	}
	return d.unpacker.unpack(id, head, payload, &d.buffers[buffer])
}

func (p *headEncoder) AppendHead(w *packed.HeadWriter, t *Task) {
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
	w.Bytes(p.of(t.Options))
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
		if w.Message(x.record()); x.Steps != nil {
			w.Message(x.Steps.record())
		}
	}
}

// taskReader is what decoding tasks remembers, so that neighbours share memory.
type taskReader struct {
	options                  map[string]*Options
	last                     *Options
	lastBytes                []byte
	worker, boot, resultType string
}

// taskBuffer is the memory of an ordinary task.
type taskBuffer struct {
	endedTask
	extras ordinaryExtras
}

// endedTask is a task with room for one ended attempt.
type endedTask struct {
	Task
	ended [1]EndedAttempt
}

func (r *taskReader) unpack(id uint64, head, payload []byte, into *taskBuffer) *Task {
	c := packed.NewHeadReader(head)
	has := c.Uvarint()
	var own *endedTask
	if into != nil {
		own = &into.endedTask
	} else {
		own = new(endedTask)
	}
	t := &own.Task
	*t = Task{ID: id, State: State(has >> 3), Payload: payload, Attempt: &noAttempt, ResultFields: &noResultFields}
	t.Options = r.optionsOf(c.Bytes())
	t.submittedHash, t.SubmittedAt = base.Hash(c.Uint64()), int64(c.Uint64())
	t.EligibleAt, t.ExpiresAt, t.FinishedAt = t.SubmittedAt+c.Varint(), c.Varint(), c.Varint()
	t.Generation, t.Attempts, t.Failures = uint32(c.Uvarint()), uint32(c.Uvarint()), uint32(c.Uvarint())
	t.Crashes, t.SoloCrashes = uint32(c.Uvarint()), uint32(c.Uvarint())
	t.RequestID = c.String("")
	if n := c.Count(); n == 1 {
		t.Ended = own.ended[:]
	} else if n > 1 {
		t.Ended = make([]EndedAttempt, n)
	}
	for i := range t.Ended {
		e := &t.Ended[i]
		e.Fence, e.Worker, e.Boot = c.Uvarint(), c.String(r.worker), c.String(r.boot)
		e.Cause, e.Verb, e.Digest, e.StartedAt = Cause(c.Uvarint()), Verb(c.Uvarint()), c.Uint64(), t.SubmittedAt+c.Varint()
		e.At, e.Error = e.StartedAt+c.Varint(), c.String("")
		r.worker, r.boot = e.Worker, e.Boot
	}
	if has&hasResult != 0 {
		t.ResultFields = &ResultFields{Result: ownBytes(c.Bytes()), ResultContentType: c.String(r.resultType), Error: c.String(""), Reason: c.String("")}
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
		t.Extras = extrasIn(&record)
	}
	if !c.Done() || t.Options == nil || t.State > Cancelled {
		return nil
	}
	return t
}

// ownBytes returns a copy of b; nil if it is empty.
func ownBytes(b []byte) []byte {
	if len(b) == 0 {
		return nil
	}
	return bytes.Clone(b)
}

// maxReadOptions is how many different options a taskReader remembers.
const maxReadOptions = 1 << 12

// optionsOf is optionsIn with memory.
func (r *taskReader) optionsOf(b []byte) *Options {
	if r.last != nil && bytes.Equal(b, r.lastBytes) {
		return r.last
	}
	o := r.options[string(b)]
	if o == nil {
		if o = optionsIn(b); r.last != nil { // most readers read one task
			if r.options == nil || len(r.options) >= maxReadOptions {
				r.options = make(map[string]*Options)
			}
			r.options[string(b)] = o
		}
	}
	r.last, r.lastBytes = o, append(r.lastBytes[:0], b...)
	return o
}

// headEncoder is Options.append with memory. The zero value is ready for use.
type headEncoder struct {
	last  *Options
	bytes []byte
	all   map[*Options][]byte
}

func (p *headEncoder) of(o *Options) []byte {
	if o == p.last {
		return p.bytes
	}
	if p.last, p.bytes = o, p.all[o]; p.bytes == nil {
		if p.all == nil || len(p.all) >= maxReadOptions {
			p.all = make(map[*Options][]byte)
		}
		p.bytes = o.append(nil)
		p.all[o] = p.bytes
	}
	return p.bytes
}
