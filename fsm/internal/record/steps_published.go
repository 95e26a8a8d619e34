package record

import (
	"bytes"
	"iter"
	"slices"
)

// A handler can publish named values, and can answer signals. Both are recorded as steps that exist
// only for clients to read. They are never sent back to the handler, so they do not affect the
// order of a replay. They are kept when the task succeeds, and when the workflow restarts itself.

// IsPublished reports whether a step exists only for clients to read. Such a step is a value that
// the handler has published, or its answer to a signal.
func (s *Step) IsPublished() bool { return s.Kind == StepValue || s.Kind == StepAnswer }

// ResultSize returns the size of a step's result, whether it is inline or in a blob.
func (s *Step) ResultSize() int64 { return int64(len(s.Result)) + BlobSize(s.Blob) }

// PublishedUsage holds the counts and sizes of a workflow's published steps: the values that its
// handler has published, and its answers to signals.
type PublishedUsage struct {
	Steps  int   // how much the published values and answers add to Steps.Len
	Inline int   // how much the published values and answers add to Steps.Size
	Large  int64 // how much the published values and answers add to Steps.BlobBytes

	Names       int   // how many distinct names the handler has published values under
	ValueBytes  int64 // the total size of the latest versions of all published values
	Outdated    int64 // the bytes that replaced versions of published values still take
	Answers     int
	AnswerBytes int64 // the total size of the handler's answers to signals
}

// Published returns the counts and sizes of the values that the handler has published, and of its
// answers to signals.
func (s *Steps) Published() PublishedUsage { return s.valueAndAnswerUsage }

// updatePublishedUsage adds a StepValue or StepAnswer to the counters in s.valueAndAnswerUsage.
// Call it before the step is appended to the history.
func (s *Steps) updatePublishedUsage(step *Step) {
	p := &s.valueAndAnswerUsage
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
		p.Outdated += bytesPerRecordedStep + int64(replaced.Size()) + BlobSize(replaced.Blob)
	}
}

// publishedValueVersions yields each version of the value that the handler has published under this
// name, newest first.
func (s *Steps) publishedValueVersions(name string) iter.Seq[*Step] {
	return func(yield func(*Step) bool) {
		want := StepKey{Kind: StepValue, Name: name}.oneByteHash()
		for i := bytes.LastIndexByte(s.keyHashes, want); i >= 0; i = bytes.LastIndexByte(s.keyHashes[:i], want) {
			if d := &s.Done[i]; d.Kind == StepValue && d.Name == name && !yield(d) {
				return
			}
		}
	}
}

// Value returns the step with the latest value that the handler has published for clients under
// this name, or nil.
func (s *Steps) Value(name string) *Step {
	for d := range s.publishedValueVersions(name) {
		return d
	}
	return nil
}

// ReplayedValue returns the last value under this name that a replay of the handler does not
// publish again. A replay skips a publication that is already recorded, unless its Step.Ordinal is
// 0. ReplayedValue returns nil if a replay publishes every version again.
func (s *Steps) ReplayedValue(name string) *Step {
	for d := range s.publishedValueVersions(name) {
		if d.Ordinal > 0 {
			return d
		}
	}
	return nil
}

// FindRequest looks up the signal with this name and request id. If the handler has answered the
// signal, FindRequest returns the step with that answer. Otherwise it returns the signal itself, or
// nil if there is none.
func (s *Steps) FindRequest(name, requestID string) *Step {
	for i := len(s.Done) - 1; i >= 0; i-- {
		if d := &s.Done[i]; d.RequestID == requestID && d.Name == name && (d.Kind == StepAnswer || d.IsSignal()) {
			return d
		}
	}
	return nil
}

// RewriteSteps replaces t's history, and keeps its waits and the state of its handler. t must be a
// mutable copy of the stored task.
func (t *Task) RewriteSteps(done []Step) {
	before := t.Steps()
	s := t.ReplaceSteps(done, slices.Collect(before.Open()))
	s.Parked = before.Parked
	s.WakeAt = before.WakeAt
	s.Handler = before.Handler
}

// RepublishAfter makes the next replay of t publish some values again. A replay normally skips the
// publications that are already recorded.
//
// RepublishAfter walks the history backwards, and ignores the steps for which isRedone returns
// false. It sets Step.Ordinal to 0 in each published value that it meets, and stops at the first
// step of another kind.
//
// Clients continue to see the old values until the replay. t must be a mutable copy of the stored
// task.
func (t *Task) RepublishAfter(isRedone func(*Step) bool) {
	if t.Steps().valueAndAnswerUsage.Names == 0 {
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

// RepublishLastValues makes t's next attempt publish the current attempt's last values again. These
// are the values that the current attempt has published after its last step of any other kind. The
// next attempt redoes the work after that step, so it may publish different values, which must not
// be skipped as already recorded.
//
// Call RepublishLastValues when an attempt ends without being suspended or completed. t must be a
// mutable copy of the stored task.
func (t *Task) RepublishLastValues() {
	fence := t.Fence
	t.RepublishAfter(func(d *Step) bool { return d.Fence == fence })
}
