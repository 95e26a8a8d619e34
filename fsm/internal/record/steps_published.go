package record

import (
	"bytes"
	"iter"
	"slices"
)

// Published values and answers are steps that exist for the readers of a task. They are never sent
// back to the handler, so they do not affect the order of a replay. They survive a success and a
// restart.

// IsPublished reports whether a step is a value or an answer.
func (s *Step) IsPublished() bool { return s.Kind == StepValue || s.Kind == StepAnswer }

// ResultSize returns the size of a step's result, whether it is inline or in a blob.
func (s *Step) ResultSize() int64 { return int64(len(s.Result)) + BlobSize(s.Blob) }

// PublishedUsage holds the counts and sizes of the values and answers in a history.
type PublishedUsage struct {
	Steps  int   // their contribution to Steps.Len
	Inline int   // their contribution to Steps.Size
	Large  int64 // their contribution to Steps.BlobBytes

	Names       int   // the number of distinct value names
	ValueBytes  int64 // the total size of the latest versions of all values
	Outdated    int64 // the bytes that replaced values take
	Answers     int
	AnswerBytes int64 // the size of the answers' results
}

// Published returns the counts and sizes of the values and answers.
func (s *Steps) Published() PublishedUsage { return s.published }

// updatePublishedUsage counts a value or an answer that is about to be added.
func (s *Steps) updatePublishedUsage(step *Step) {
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

// versions yields the versions of the value with this name, newest first.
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

// ReplayedValue returns the latest version of a value that a replay does not publish again, or nil.
func (s *Steps) ReplayedValue(name string) *Step {
	for d := range s.versions(name) {
		if d.Ordinal > 0 {
			return d
		}
	}
	return nil
}

// FindRequest returns the answer to the signal with this name and request id. If there is no
// answer, it returns the signal, or nil if that is missing too.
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

// RepublishAfter makes the next replay of the draft t publish some values again. It walks the
// history backwards, and selects each value for which isRedone is true, until it meets another kind
// of step for which isRedone is true. Readers continue to see the old values until the replay.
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

// RepublishLastValues makes the next attempt of the draft t publish the values again that the
// current attempt published after its last step. Call it when an attempt ends without being
// suspended or completed. The next attempt redoes the work after that step, and may publish
// different values.
func (t *Task) RepublishLastValues() {
	fence := t.Fence
	t.RepublishAfter(func(d *Step) bool { return d.Fence == fence })
}
