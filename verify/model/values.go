package model

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// From feature level 6 on, a handler can publish values and answer requests (S55). The simulated
// workflows have so few steps that old values are pruned only when a workflow restarts or succeeds.

func (s step) isPublished() bool { return s.kind == stepKindValue || s.kind == stepKindAnswer }

// DescribeReplay returns the text that comes after a published value in Task.Steps. calls is how
// many of the handler's calls to publish that value a replay skips.
func DescribeReplay(calls uint32) string {
	if calls == 0 {
		return ""
	}
	return fmt.Sprintf("skips %d; ", calls)
}

// publish records a named value that a handler has published, and returns the outcome. It is a
// duplicate if the same attempt has already published this value, or a later one with the same
// name.
func (m *Machine) publish(t *Task, i *fsmpb.StepDone) string {
	s := step{kind: stepKindValue, index: 1, name: i.GetName(), result: string(i.GetResult()), blob: i.GetResultBlob(), fence: i.GetFence(), at: m.now}
	if !i.GetNested() {
		s.skips = i.GetPublish()
	}
	repeated := false
	for _, earlier := range t.steps {
		if earlier.kind != stepKindValue || earlier.name != s.name {
			continue
		}
		s.index = earlier.index + 1
		switch {
		case i.GetNested():
			repeated = earlier.fence == s.fence && earlier.hasSameContent(s)
		case earlier.skips > 0:
			repeated = earlier.fence == s.fence && earlier.skips >= s.skips
		}
	}
	if repeated {
		return "DUPLICATE"
	}
	return m.addPublished(t, s)
}

// hasSameContent reports whether a later value has the same bytes as s. A blob's reference consists
// of the SHA-256 and the size of its bytes.
func (s step) hasSameContent(later step) bool {
	if s.blob != "" && later.blob == "" {
		return s.blob == fmt.Sprintf("%x-%d", sha256.Sum256([]byte(later.result)), len(later.result))
	}
	return s.result == later.result && s.blob == later.blob
}

// answerRequest adds an answer to a signal in the history, unless the signal already has one.
func (m *Machine) answerRequest(t *Task, i *fsmpb.StepDone) string {
	has := func(kind uint32) bool {
		return slices.ContainsFunc(t.steps, func(s step) bool { return s.kind == kind && s.name == i.GetName() && s.requestID == i.GetAnswers() })
	}
	if has(stepKindAnswer) || !has(stepKindSignal) {
		return "DUPLICATE"
	}
	return m.addPublished(t, step{
		kind: stepKindAnswer, name: i.GetName(), requestID: i.GetAnswers(), binding: i.GetBinding(),
		result: string(i.GetResult()), blob: i.GetResultBlob(), error: i.GetError(), fence: i.GetFence(), at: m.now,
	})
}

func (m *Machine) addPublished(t *Task, s step) string {
	m.hasStepCapacity(t, s.size())
	if !m.attemptUploaded(t, collectRefs(nil, s.blob)) {
		return "NO_BLOB"
	}
	m.touch(t)
	t.steps = append(slices.Clip(t.steps), s)
	return "ACCEPTED"
}

// republishOnReplay makes the next replay of the handler publish some values again, instead of
// skipping those calls. It considers only the steps for which match returns true. Among them, it
// affects the values that come after the last step that is not a value.
func (t *Task) republishOnReplay(match func(step) bool) {
	from := 0
	for i, s := range t.steps {
		if s.kind != stepKindValue && match(s) {
			from = i
		}
	}
	t.steps = slices.Clone(t.steps)
	for i := from; i < len(t.steps); i++ {
		if match(t.steps[i]) {
			t.steps[i].skips = 0
		}
	}
}

// withoutSupersededValues returns a workflow's steps with only the latest published value of each
// name. It must be used only for steps that will not be replayed again.
func withoutSupersededValues(steps []step) (kept []step) {
	for i, s := range steps {
		s.skips = 0
		if s.kind != stepKindValue || !slices.ContainsFunc(steps[i+1:], func(o step) bool { return o.kind == stepKindValue && o.name == s.name }) {
			kept = append(kept, s)
		}
	}
	return kept
}

// askKey returns the text of the idempotency key of a signal that is sent by unique key and expects an
// answer (an ask). It returns "" for any other signal.
func askKey(c *fsmpb.Signal) string {
	if c.GetAsk() && c.GetUniqueKey() != "" && c.GetRequestId() != "" {
		return fmt.Sprintf("ask %q %q %q", c.GetUniqueKey(), c.GetName(), c.GetRequestId())
	}
	return ""
}

// earlierAsk returns the record of the ask that a signal repeats, or nil. Its key has the queue and kind of
// the task that received it. If the signal leaves either open, only the asks that the caller may read
// count, and the oldest task is taken.
func (m *Machine) earlierAsk(c *fsmpb.Signal) (found *requestRecord) {
	text := askKey(c)
	if text == "" {
		return nil
	}
	for key, r := range m.requests {
		isNamed := (c.GetQueue() == "" || c.GetQueue() == key.queue) && (c.Kind == nil || c.GetKind() == key.kind)
		isOpen := c.GetQueue() == "" || c.Kind == nil
		mayRead := m.caller.number() == r.creator || m.caller.hasRole("read", r.queue)
		if key.text == text && isNamed && (!isOpen || mayRead) && (found == nil || r.task < found.task) {
			found = r
		}
	}
	return cmp.Or(m.requests[scopedKey{text: text}], found)
}
