package record

import (
	"encoding/binary"

	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/packed"
)

// The summary of a finished task lets retention remove the task without reading it. A summary has 8
// bytes for the task's hash, and then 2 bytes each for its RecordBytes, the number of its interned
// options, and the number of its interned finalStatus.

const (
	// MaxSummarizedBytes is the exclusive limit on the RecordBytes of a task with a summary.
	// Retention reads the head of a larger task, which costs little compared with its payload.
	MaxSummarizedBytes = 4 << 10
	// maxInternedValues limits the number of options, and separately of final statuses, that
	// summaries refer to, and so bounds their memory.
	maxInternedValues = 1 << 14
)

// zeroPayload substitutes for the data of a summarized task. It is never written.
var zeroPayload [MaxSummarizedBytes]byte

// finalStatus holds the facts about a finished task that indexes and events need.
type finalStatus struct {
	worker               string
	state                State
	generation, attempts uint32
}

// Summarizer implements packed.Summarizer for tasks. The zero value is ready for use.
type Summarizer struct {
	options  packed.Interner[*Options]
	statuses packed.Interner[finalStatus]
}

// Summarize implements packed.Summarizer. Dead letters and tasks with rare extras get no summary,
// because they are in further indexes.
func (x *Summarizer) Summarize(t *Task) (s packed.Summary, ok bool) {
	if t.State == Dead || !t.Extras.IsPlain() {
		return s, false
	}
	size := t.RecordBytes()
	if size >= MaxSummarizedBytes {
		return s, false
	}
	options := x.options.Acquire(t.Options, maxInternedValues)
	status := x.statuses.Acquire(finalStatus{t.LastWorker(), t.State, t.Generation, t.Attempts}, maxInternedValues)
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
	x.options.Release(options)
	x.statuses.Release(status)
}

// Shared returns how many distinct options and final statuses the summaries refer to.
func (x *Summarizer) Shared() int { return x.options.Len() + x.statuses.Len() }

// OptionsOf returns the options of a summarized task.
func (x *Summarizer) OptionsOf(s packed.Summary) *Options {
	number, _ := decodeInternedRefs(&s)
	return x.options.Value(number)
}

// StandIn builds a placeholder for a summarized task in a buffer. The placeholder has only the
// task's ID, options, state, generation, attempts, last worker, finish time, hash and RecordBytes.
func (x *Summarizer) StandIn(id uint64, s packed.Summary, finishedAt int64, into *Buffer) *Task {
	optionsNumber, statusNumber := decodeInternedRefs(&s)
	options := x.options.Value(optionsNumber)
	status := x.statuses.Value(statusNumber)
	size := int(binary.LittleEndian.Uint16(s[8:]))
	into.ended[0] = EndedAttempt{Worker: status.worker}
	t := &into.Task
	*t = Task{
		ID: id, Generation: status.generation, State: status.state, Options: options, Attempt: &NoAttempt, ResultFields: &NoResultFields,
		Payload: zeroPayload[:size-len(options.Kind)], FinishedAt: finishedAt, Attempts: status.attempts, Ended: into.ended[:],
	}
	t.submittedHash = base.Hash(binary.LittleEndian.Uint64(s[:])) - t.HashChanging()
	return t
}
