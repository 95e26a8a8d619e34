package record

import (
	"encoding/binary"

	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/packed"
)

// A summary is a few bytes in memory that let retention remove a finished task without reading it.
// It consists of:
//   - 8 bytes for the task's hash.
//   - 2 bytes for its RecordBytes.
//   - 2 bytes that refer to its interned Options.
//   - 2 bytes that refer to its interned finalStatus.

const (
	// MaxSummarizedBytes is the size limit for summaries, which are the few bytes in memory that
	// let retention remove a finished task without reading it. A task gets a summary only if its
	// Task.RecordBytes is below this limit.
	//
	// To remove a larger task, retention reads all of its fields except the payload. That read
	// costs little in relation to the payload's size.
	MaxSummarizedBytes = 4 << 10
	// maxInternedValues is the most distinct Options that a Summarizer interns, and also the most
	// distinct finalStatus values. It bounds their memory.
	maxInternedValues = 1 << 14
)

// zeroPayload supplies dummy payloads for the placeholder tasks that are built from summaries (see
// Summarizer.StandIn), so that each placeholder has the size of the real task. It is never written.
var zeroPayload [MaxSummarizedBytes]byte

// finalStatus holds the facts about a finished task that indexes and events need.
type finalStatus struct {
	worker               string
	state                State
	generation, attempts uint32
}

// Summarizer implements packed.Summarizer for tasks. The zero value is ready for use.
type Summarizer struct {
	optionsInterner packed.Interner[*Options]
	statusInterner  packed.Interner[finalStatus]
}

// Summarize returns the few bytes that let retention remove a finished task without reading it. It
// implements packed.Summarizer.
//
// Dead tasks get no summary, and neither do tasks with rarely used fields (RareExtras). Such tasks
// are in additional indexes, and a summary has too little data to remove them from those indexes.
func (x *Summarizer) Summarize(t *Task) (s packed.Summary, ok bool) {
	if t.State == Dead || !t.Extras.IsPlain() {
		return s, false
	}
	size := t.RecordBytes()
	if size >= MaxSummarizedBytes {
		return s, false
	}
	options := x.optionsInterner.Acquire(t.Options, maxInternedValues)
	status := x.statusInterner.Acquire(finalStatus{t.LastWorker(), t.State, t.Generation, t.Attempts}, maxInternedValues)
	binary.LittleEndian.PutUint64(s[:], uint64(t.Hash()))
	binary.LittleEndian.PutUint16(s[8:], uint16(size))
	binary.LittleEndian.PutUint16(s[10:], uint16(options))
	binary.LittleEndian.PutUint16(s[12:], uint16(status))
	if options == 0 || status == 0 {
		x.Release(s)
		return s, false
	}
	return s, true
}

func decodeInternedRefs(s *packed.Summary) (options, status uint32) {
	return uint32(binary.LittleEndian.Uint16(s[10:])), uint32(binary.LittleEndian.Uint16(s[12:]))
}

// Release implements packed.Summarizer.
func (x *Summarizer) Release(s packed.Summary) {
	options, status := decodeInternedRefs(&s)
	x.optionsInterner.Release(options)
	x.statusInterner.Release(status)
}

// Shared returns how many interned values the summaries refer to. It counts each distinct Options
// and each distinct finalStatus once.
func (x *Summarizer) Shared() int { return x.optionsInterner.Len() + x.statusInterner.Len() }

// OptionsOf returns the options of the task that s summarizes.
func (x *Summarizer) OptionsOf(s packed.Summary) *Options {
	number, _ := decodeInternedRefs(&s)
	return x.optionsInterner.Value(number)
}

// StandIn builds a placeholder for the finished task that s summarizes, so that the real task need
// not be read. It uses the memory of the buffer into. The placeholder has only the real task's ID,
// options, state, generation, attempts, last worker, finish time, hash and size (see
// Task.RecordBytes).
func (x *Summarizer) StandIn(id uint64, s packed.Summary, finishedAt int64, into *Buffer) *Task {
	optionsNumber, statusNumber := decodeInternedRefs(&s)
	options := x.optionsInterner.Value(optionsNumber)
	status := x.statusInterner.Value(statusNumber)
	size := int(binary.LittleEndian.Uint16(s[8:]))
	into.firstEndedAttempt[0] = EndedAttempt{Worker: status.worker}
	t := &into.Task
	*t = Task{
		ID: id, Generation: status.generation, State: status.state, Options: options, Attempt: &NoAttempt, ResultFields: &NoResultFields,
		Payload: zeroPayload[:size-len(options.Kind)], FinishedAt: finishedAt, Attempts: status.attempts, Ended: into.firstEndedAttempt[:],
	}
	t.stableFieldsHash = base.Hash(binary.LittleEndian.Uint64(s[:])) - t.HashChanging()
	return t
}
