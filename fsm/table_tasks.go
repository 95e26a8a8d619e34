package fsm

import (
	"bytes"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// taskTable holds the tasks by id.
type taskTable = store[Task, taskFormat]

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

// weigh keeps those tasks as records that are about to change, and those that share a payload.
func (taskFormat) weigh(t *Task) int {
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

func (taskFormat) class(t *Task) blockClass {
	if t.State.Terminal() {
		return finishedBlock
	}
	return waitingBlock
}

func (taskFormat) outline(t *Task) *Options {
	if t.State != Scheduled || !t.Extras.Plain() || t.concurrencyKey() != "" || len(t.Payload) >= bytesPerTransition {
		return nil
	}
	if like := delayedTask(t.ID, t.EligibleAt, t.Options); like.hashChanging() != t.hashChanging() {
		return nil
	}
	return t.Options
}

func (taskFormat) payload(t *Task) []byte { return t.Payload }

func (taskFormat) appendHead(w *blockWriter, t *Task) {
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
	w.number(uint64(t.State)<<3 | has)
	w.bytes(w.options.of(t.Options))
	w.fixed(uint64(t.submittedHash))
	w.fixed(uint64(t.SubmittedAt))
	w.signed(t.EligibleAt - t.SubmittedAt)
	w.signed(t.ExpiresAt)
	w.signed(t.FinishedAt)
	for _, n := range [...]uint32{t.Generation, t.Attempts, t.Failures, t.Crashes, t.SoloCrashes} {
		w.number(uint64(n))
	}
	w.text(t.RequestID)
	w.number(uint64(len(t.Ended)))
	for i := range t.Ended {
		e := &t.Ended[i]
		w.number(e.Fence)
		w.text(e.Worker)
		w.text(e.Boot)
		w.number(uint64(e.Cause))
		w.number(uint64(e.Verb))
		w.fixed(e.Digest)
		w.signed(e.StartedAt - t.SubmittedAt)
		w.signed(e.At - e.StartedAt)
		w.text(e.Error)
	}
	if has&hasResult != 0 {
		w.bytes(t.Result)
		w.text(t.ResultContentType)
		w.text(t.Error)
		w.text(t.Reason)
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
	into                     *taskBuffer // nil: each task gets new memory
	options                  map[string]*Options
	last                     *Options
	lastBytes                []byte
	worker, boot, resultType string
}

// taskBuffer is the memory of an ordinary task.
type taskBuffer struct {
	endedTask
	extras    ordinaryExtras
	keepsHead bool
	head      []byte // as it was packed
}

// endedTask is a task with room for one ended attempt.
type endedTask struct {
	Task
	ended [1]EndedAttempt
}

func (taskFormat) decode(r *blockReader, id uint64, head, payload []byte) *Task {
	c := &cursor{b: head}
	has := c.number()
	var own *endedTask
	if r.into != nil {
		if own = &r.into.endedTask; r.into.keepsHead {
			r.into.head = append(r.into.head[:0], head...)
		}
	} else {
		own = new(endedTask)
	}
	t := &own.Task
	*t = Task{ID: id, State: State(has >> 3), Payload: payload, Attempt: &noAttempt, ResultFields: &noResultFields}
	t.Options = r.optionsOf(c.bytes())
	t.submittedHash, t.SubmittedAt = base.Hash(c.fixed()), int64(c.fixed())
	t.EligibleAt, t.ExpiresAt, t.FinishedAt = t.SubmittedAt+c.signed(), c.signed(), c.signed()
	t.Generation, t.Attempts, t.Failures = uint32(c.number()), uint32(c.number()), uint32(c.number())
	t.Crashes, t.SoloCrashes = uint32(c.number()), uint32(c.number())
	t.RequestID = c.text("")
	if n := c.count(); n == 1 {
		t.Ended = own.ended[:]
	} else if n > 1 {
		t.Ended = make([]EndedAttempt, n)
	}
	for i := range t.Ended {
		e := &t.Ended[i]
		e.Fence, e.Worker, e.Boot = c.number(), c.text(r.worker), c.text(r.boot)
		e.Cause, e.Verb, e.Digest, e.StartedAt = Cause(c.number()), Verb(c.number()), c.fixed(), t.SubmittedAt+c.signed()
		e.At, e.Error = e.StartedAt+c.signed(), c.text("")
		r.worker, r.boot = e.Worker, e.Boot
	}
	if has&hasResult != 0 {
		t.ResultFields = &ResultFields{Result: ownBytes(c.bytes()), ResultContentType: c.text(r.resultType), Error: c.text(""), Reason: c.text("")}
		r.resultType = t.ResultContentType
	}
	switch {
	case has&hasOrdinaryExtras != 0 && r.into != nil:
		t.Extras = r.into.extras.decode(c)
	case has&hasOrdinaryExtras != 0:
		t.Extras = new(ordinaryExtras).decode(c)
	case has&hasOtherExtras != 0:
		var record fsmpb.TaskRecord
		c.bad = proto.Unmarshal(c.take(len(c.b)-c.at), &record) != nil || c.bad
		t.Extras = extrasIn(&record)
	}
	if !c.done() || t.Options == nil || t.State > Cancelled {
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

// packedOptions is Options.append with memory. The zero value is ready for use.
type packedOptions struct {
	last  *Options
	bytes []byte
	all   map[*Options][]byte
}

func (p *packedOptions) of(o *Options) []byte {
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
