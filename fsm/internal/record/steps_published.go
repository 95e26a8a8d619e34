package record

import (
	"bytes"
	"iter"
	"slices"
)

// Published values and answers are steps for the readers of a task. Its handler never gets them back, so they have no
// part in the order of a replay, and they outlast a success and a restart.

// IsPublished reports whether a step is a value or an answer.
func (s *Step) IsPublished() bool { return s.Kind == StepValue || s.Kind == StepAnswer }

// ResultSize returns the size of a step's result, whether it is small or large.
func (s *Step) ResultSize() int64 { return int64(len(s.Result)) + BlobSize(s.Blob) }

// PublishedUsage adds up the values and answers of a history.
type PublishedUsage struct {
	Steps  int   // their part of Steps.Len
	Inline int   // their part of Steps.Size
	Large  int64 // their part of Steps.BlobBytes

	Names       int   // of values
	ValueBytes  int64 // of the results of the latest values
	Outdated    int64 // the bytes that replaced values take
	Answers     int
	AnswerBytes int64 // of their results
}

// Published returns the amounts of the values and answers.
func (s *Steps) Published() PublishedUsage { return s.published }

// countPublished counts a value or an answer that is about to be added.
func (s *Steps) countPublished(step *Step) {
	p := &s.published
	p.Steps++
	p.Inline += step.Size()
	p.Large += BlobSize(step.Blob)
	if step.Kind == StepAnswer {
		p.Answers++
		p.AnswerBytes += step.ResultSize()
		return
	}
	p.ValueBytes += step.ResultSize()
	replaced := s.Value(step.Name)
	if replaced == nil {
		p.Names++
		return
	}
	p.ValueBytes -= replaced.ResultSize()
	if !replaced.Omitted {
		p.Outdated += stepBytes + int64(replaced.Size()) + BlobSize(replaced.Blob)
	}
}

// versions yields the values of a name, newest first.
func (s *Steps) versions(name string) iter.Seq[*Step] {
	return func(yield func(*Step) bool) {
		want := StepKey{Kind: StepValue, Name: name}.hashByte()
		for i := bytes.LastIndexByte(s.keyHashes, want); i >= 0; i = bytes.LastIndexByte(s.keyHashes[:i], want) {
			if d := &s.Done[i]; d.Kind == StepValue && d.Name == name && !yield(d) {
				return
			}
		}
	}
}

// Value returns the latest value that was published under a name, or nil.
func (s *Steps) Value(name string) *Step {
	for d := range s.versions(name) {
		return d
	}
	return nil
}

// ReplayedValue returns the latest value of a name that a replay skips, or nil.
func (s *Steps) ReplayedValue(name string) *Step {
	for d := range s.versions(name) {
		if d.Ordinal > 0 {
			return d
		}
	}
	return nil
}

// FindRequest returns the answer to a signal, or else the signal, or nil.
func (s *Steps) FindRequest(name, requestID string) *Step {
	for i := len(s.Done) - 1; i >= 0; i-- {
		if d := &s.Done[i]; d.RequestID == requestID && d.Name == name && (d.Kind == StepAnswer || d.IsSignal()) {
			return d
		}
	}
	return nil
}

// RewriteSteps replaces the history of the draft t, and keeps its waits and the state of its handler.
func (t *Task) RewriteSteps(done []Step) {
	before := t.Steps()
	s := t.ReplaceSteps(done, slices.Collect(before.Open()))
	s.Parked = before.Parked
	s.WakeAt = before.WakeAt
	s.Handler = before.Handler
}

// RepublishAfter has the next replay of the draft t publish values again: those for which isRedone is true, back to
// the last other step for which it is true. Readers keep seeing them until then.
func (t *Task) RepublishAfter(isRedone func(*Step) bool) {
	if t.Steps().published.Names == 0 {
		return
	}
	done := t.Steps().Done
	changed := false
	for i := len(done) - 1; i >= 0; i-- {
		if !isRedone(&done[i]) {
			continue
		}
		if done[i].Kind != StepValue {
			break
		}
		if !changed {
			done = slices.Clone(done)
			changed = true
		}
		done[i].Ordinal = 0
	}
	if changed {
		t.RewriteSteps(done)
	}
}

// RepublishLastValues follows an attempt of the draft t that was neither suspended nor completed. The next attempt
// does the work after its last step again, and may publish something else.
func (t *Task) RepublishLastValues() {
	fence := t.Fence
	t.RepublishAfter(func(d *Step) bool { return d.Fence == fence })
}
