package events

import "encoding/binary"

// A record holds the events of one entry:
//
//	index, term, now, then for each event:
//	type, mask of the fields that differ from the previous event, those fields
//
// Numbers are varints, and strings are length-prefixed. Task, fence and session are signed deltas.
// In an entry with many similar events, each takes five bytes.
//
// New fields are appended to the mask, and existing bits never move. A field must stay empty below
// its feature level, because an earlier version treats a record that has it as corrupt.

// These are the bits of the mask that lists which fields of an event are encoded. The fields follow
// the mask in the order of these bits.
const (
	hasTask = 1 << iota
	hasFence
	hasState
	hasPrincipal
	hasSession
	hasWorker
	hasQueue
	hasKind
	hasAttempt
	hasCause
	hasGeneration
	hasError
	hasReason
	hasBatch
	hasSchedule
	hasOutcome
	hasMember
	hasNumber
	hasCount
	hasDetail
	hasBroadcast
	hasStep
	hasStepElapsed
	maskEnd
)

// Encoder builds records. It reuses its buffer for each record.
type Encoder struct {
	buf         []byte
	lastTwo     [2]Event // the current and the previous event, which swap places
	last        int
	lastTwoDiff uint64 // the mask of the fields in which the two events differ
	count       int
}

// Begin starts the record of an entry.
func (e *Encoder) Begin(index, term uint64, now int64) {
	e.buf = binary.AppendUvarint(e.buf[:0], index)
	e.buf = binary.AppendUvarint(e.buf, term)
	e.buf = binary.AppendUvarint(e.buf, uint64(now))
	e.lastTwo[e.last] = Event{}
	e.count = 0
}

// Next returns an empty event for the caller to fill in before calling Add.
func (e *Encoder) Next() *Event {
	v := &e.lastTwo[1-e.last]
	*v = Event{}
	return v
}

// Add adds the event that Next returned.
func (e *Encoder) Add() {
	last := &e.lastTwo[e.last]
	e.last = 1 - e.last
	e.lastTwoDiff = diffMask(&e.lastTwo[e.last], last)
	e.buf = appendEvent(e.buf, e.lastTwoDiff, &e.lastTwo[e.last], last)
	e.count++
}

// AddSimilar adds a copy of the last event with the given fields replaced. It is a faster
// alternative to Next and Add for the common case, in which consecutive events differ only in these
// fields.
func (e *Encoder) AddSimilar(task, fence uint64, queue, kind string) {
	v, mask := &e.lastTwo[e.last], uint64(0)
	taskDelta, fenceDelta := int64(task-v.Task), int64(fence-v.Fence)
	if taskDelta != 0 {
		v.Task, mask = task, hasTask
	}
	if fenceDelta != 0 {
		v.Fence, mask = fence, mask|hasFence
	}
	if queue != v.Queue {
		v.Queue, mask = queue, mask|hasQueue
	}
	if kind != v.Kind {
		v.Kind, mask = kind, mask|hasKind
	}
	e.buf = binary.AppendUvarint(append(e.buf, byte(v.Type)), mask)
	if taskDelta != 0 {
		e.buf = binary.AppendVarint(e.buf, taskDelta)
	}
	if fenceDelta != 0 {
		e.buf = binary.AppendVarint(e.buf, fenceDelta)
	}
	if mask >= hasQueue {
		e.buf = appendRareFields(e.buf, mask, v)
	}
	e.count++
}

// AddAlternating is like AddSimilar for events that alternate between two forms. Of the last two
// events passed to Add, it copies the one that was not used last. Such events occur in a full
// queue, where each finished task causes the removal of a record. Next must not have been called
// since the last Add.
func (e *Encoder) AddAlternating(task, fence uint64, queue, kind string) {
	last := &e.lastTwo[e.last]
	e.last = 1 - e.last
	v := &e.lastTwo[e.last]
	mask := e.lastTwoDiff &^ (hasTask | hasFence | hasQueue | hasKind)
	v.Task = task
	v.Fence = fence
	v.Queue = queue
	v.Kind = kind
	if task != last.Task {
		mask |= hasTask
	}
	if fence != last.Fence {
		mask |= hasFence
	}
	if queue != last.Queue {
		mask |= hasQueue
	}
	if kind != last.Kind {
		mask |= hasKind
	}
	e.buf = appendEvent(e.buf, mask, v, last)
	e.count++
}

// Record returns the record and its number of events. The record is valid until the next Begin.
func (e *Encoder) Record() (record []byte, events int) { return e.buf, e.count }

func appendEvent(b []byte, mask uint64, v, last *Event) []byte {
	b = append(b, byte(v.Type))
	b = binary.AppendUvarint(b, mask)
	if mask&hasTask != 0 {
		b = binary.AppendVarint(b, int64(v.Task-last.Task))
	}
	if mask&hasFence != 0 {
		b = binary.AppendVarint(b, int64(v.Fence-last.Fence))
	}
	if mask&hasState != 0 {
		b = append(b, byte(v.State))
	}
	if mask&hasPrincipal != 0 {
		b = appendText(b, v.Principal)
	}
	if mask&hasSession != 0 {
		b = binary.AppendVarint(b, int64(v.Session-last.Session))
	}
	if mask&hasWorker != 0 {
		b = appendText(b, v.Worker)
	}
	if mask>>6 != 0 { // these fields rarely change within a record
		b = appendRareFields(b, mask, v)
	}
	return b
}

func appendRareFields(b []byte, mask uint64, v *Event) []byte {
	if mask&hasQueue != 0 {
		b = appendText(b, v.Queue)
	}
	if mask&hasKind != 0 {
		b = appendText(b, v.Kind)
	}
	if mask&hasAttempt != 0 {
		b = binary.AppendUvarint(b, uint64(v.Attempt))
	}
	if mask&hasCause != 0 {
		b = append(b, byte(v.Cause))
	}
	if mask&hasGeneration != 0 {
		b = binary.AppendUvarint(b, uint64(v.Generation))
	}
	if mask&hasError != 0 {
		b = appendText(b, v.Error)
	}
	if mask&hasReason != 0 {
		b = appendText(b, v.Reason)
	}
	if mask&hasBatch != 0 {
		b = binary.AppendUvarint(b, v.Batch)
	}
	if mask&hasSchedule != 0 {
		b = appendText(b, v.Schedule)
	}
	if mask&hasOutcome != 0 {
		b = append(b, byte(v.Outcome))
	}
	if mask&hasMember != 0 {
		b = appendText(b, v.Member)
	}
	if mask&hasNumber != 0 {
		b = binary.AppendUvarint(b, v.Number)
	}
	if mask&hasCount != 0 {
		b = binary.AppendUvarint(b, v.Count)
	}
	if mask&hasDetail != 0 {
		b = appendText(b, v.Detail)
	}
	if mask&hasBroadcast != 0 {
		b = binary.AppendUvarint(b, v.Broadcast)
	}
	if mask&hasStep != 0 {
		b = appendText(b, v.Step)
	}
	if mask&hasStepElapsed != 0 {
		b = binary.AppendVarint(b, v.StepElapsed)
	}
	return b
}

func appendText(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// diffMask returns the mask of the fields in which two events differ.
func diffMask(v, last *Event) (mask uint64) {
	if v.Task != last.Task {
		mask |= hasTask
	}
	if v.Fence != last.Fence {
		mask |= hasFence
	}
	if v.State != last.State {
		mask |= hasState
	}
	if v.Principal != last.Principal {
		mask |= hasPrincipal
	}
	if v.Session != last.Session {
		mask |= hasSession
	}
	if v.Worker != last.Worker {
		mask |= hasWorker
	}
	if v.Queue != last.Queue {
		mask |= hasQueue
	}
	if v.Kind != last.Kind {
		mask |= hasKind
	}
	if v.Attempt != last.Attempt {
		mask |= hasAttempt
	}
	if v.Cause != last.Cause {
		mask |= hasCause
	}
	if v.Generation != last.Generation {
		mask |= hasGeneration
	}
	return mask | diffMaskOfRareFields(v, last)
}

func diffMaskOfRareFields(v, last *Event) (mask uint64) {
	if v.Error != last.Error {
		mask |= hasError
	}
	if v.Reason != last.Reason {
		mask |= hasReason
	}
	if v.Batch != last.Batch {
		mask |= hasBatch
	}
	if v.Schedule != last.Schedule {
		mask |= hasSchedule
	}
	if v.Outcome != last.Outcome {
		mask |= hasOutcome
	}
	if v.Member != last.Member {
		mask |= hasMember
	}
	if v.Number != last.Number {
		mask |= hasNumber
	}
	if v.Count != last.Count {
		mask |= hasCount
	}
	if v.Detail != last.Detail {
		mask |= hasDetail
	}
	if v.Broadcast != last.Broadcast {
		mask |= hasBroadcast
	}
	if v.Step != last.Step {
		mask |= hasStep
	}
	if v.StepElapsed != last.StepElapsed {
		mask |= hasStepElapsed
	}
	return mask
}
