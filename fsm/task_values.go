package fsm

import (
	"bytes"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// A workflow's handler has two ways to give data to clients while it runs (S55). It can publish
// named values, and it can answer a signal that has a request id. Both are recorded as steps, with
// a size budget of their own (task_history_limits.go).
//
// They never fill a history, because a new value replaces the previous one with the same name, and
// new answers evict old ones. They do not count as progress either: a task that only publishes
// values and then fails still uses up its attempts.

// These constants limit the named values that a workflow publishes for clients to read, and its
// answers to signals.
const (
	MaxValueNames = 1000
	// MaxValueBytes limits the total size of a task's published values, counting only the latest
	// version of each.
	MaxValueBytes = 32 << 20

	// These constants set how many of a workflow's answers to signals are kept. At least the newest
	// KeptAnswers are kept, or fewer if those already total KeptAnswerBytes.
	KeptAnswers     = 1000
	KeptAnswerBytes = 16 << 20

	// maxRejectionReasonBytes limits the length of the error with which a handler can answer a
	// signal.
	maxRejectionReasonBytes = 1 << 10

	// A history is pruned once its replaced values exceed maxReplacedValueBytes, or once it has more
	// than maxSurplusAnswers answers beyond KeptAnswers. Pruning is postponed until then, because
	// it rewrites the history.
	maxReplacedValueBytes = 256 << 10
	maxSurplusAnswers     = 250

	// A task's record must stay small. Once the published values and the answers to signals in the
	// record exceed maxInlineValueAndAnswerBytes, each new one that is larger than
	// maxSmallPublishedBytes is stored as a blob.
	maxInlineValueAndAnswerBytes = 256 << 10
	maxSmallPublishedBytes       = 256
)

// publishValue records a value that a task's current attempt has published.
func (m *Machine) publishValue(old *Task, c *fsmpb.StepDone) Outcome {
	steps := old.Steps()
	value := m.publishedStep(StepValue, c)
	value.Index = 1
	if !c.GetNested() {
		value.Ordinal = c.GetPublish()
	}
	if isRepeatedValue(steps, &value) {
		return Duplicate
	}
	use := steps.Published()
	if latest := steps.Value(value.Name); latest != nil {
		value.Index = latest.Index + 1
		use.Names--
		use.ValueBytes -= latest.ResultSize()
	}
	if use.Names >= MaxValueNames || use.ValueBytes+value.ResultSize() > MaxValueBytes {
		return StepsFull
	}
	return m.addValueOrAnswerStep(old, value)
}

// isRepeatedValue reports whether the publication of a value is a duplicate. That is the case if
// the same attempt has already published this value under its name, or a later value.
func isRepeatedValue(s *Steps, value *Step) bool {
	if value.Ordinal > 0 {
		last := s.ReplayedValue(value.Name)
		return last != nil && last.Fence == value.Fence && last.Ordinal >= value.Ordinal
	}
	last := s.Value(value.Name)
	if last == nil || last.Fence != value.Fence || last.ContentType != value.ContentType {
		return false
	}
	if last.Blob != "" && value.Blob == "" {
		return last.Blob == record.BlobRef(value.Result)
	}
	return last.Blob == value.Blob && bytes.Equal(last.Result, value.Result)
}

// answerRequest records a handler's answer to a signal. It returns Duplicate if the signal is
// already answered or is no longer in the history, because no client waits for that answer.
func (m *Machine) answerRequest(old *Task, c *fsmpb.StepDone) Outcome {
	request := old.Steps().FindRequest(c.GetName(), c.GetAnswers())
	if request == nil || request.Kind == StepAnswer || request.Answered {
		return Duplicate
	}
	answer := m.publishedStep(StepAnswer, c)
	answer.RequestID = c.GetAnswers()
	answer.Error = Clip(c.GetError(), maxRejectionReasonBytes)
	if c.GetBinding() {
		answer.Verdict = VerdictAnswered
		if answer.Error != "" {
			answer.Verdict = VerdictRejected
		}
	}
	return m.addValueOrAnswerStep(old, answer)
}

func (m *Machine) publishedStep(kind StepKind, c *fsmpb.StepDone) Step {
	return Step{
		Kind: kind, Name: c.GetName(), Result: c.GetResult(), Blob: c.GetResultBlob(), ContentType: c.GetContentType(),
		At: m.now, Fence: c.GetFence(),
	}
}

// addValueOrAnswerStep adds a step that clients can read to a task's history: a published value, or the
// answer to a signal.
func (m *Machine) addValueOrAnswerStep(old *Task, step Step) Outcome {
	if !m.blobs.attemptOwns(old, step.Blob) {
		return NoBlob
	}
	storeAsBlob := len(step.Result) > maxSmallPublishedBytes && old.Steps().Published().Inline > maxInlineValueAndAnswerBytes
	if storeAsBlob {
		m.storeBundle(old.Queue, step.Result)
		step.Blob = record.BlobRef(step.Result)
		step.Result = nil
	}
	q, t := m.queueStates[old.Queue], *old
	t.EditSteps().Add(step)
	use := t.Steps().Published()
	if use.Outdated > maxReplacedValueBytes || use.Answers > KeptAnswers+maxSurplusAnswers || use.AnswerBytes > 2*KeptAnswerBytes {
		t.RewriteSteps(pruneOldValuesAndAnswers(t.Steps().Done, step.Fence))
	}
	q.updateRequiredWorkerFeatures(&t)
	m.put(q, old, &t)
	m.emit(Event{Kind: StepRecorded, Task: &t, Fence: step.Fence, Name: step.Name})
	// The result has moved into a new blob. Make space for it in the same way as for a blob that
	// the attempt uploads.
	if storeAsBlob {
		m.evictUntilFits(t.Queue, 0, m.blobs.fitsLimitForRunningTasks)
	}
	return Accepted
}

// valuePruneState records which versions of one published value have been kept so far, while a
// workflow's history is pruned from its newest step to its oldest.
type valuePruneState struct {
	keptLatestVersion bool
	// keptPublishCount means that a kept version records how often the handler had published the
	// value (Step.Ordinal). A replay takes that count from the newest such version, and skips that
	// many publications.
	keptPublishCount bool
	// keptFinalPublishCount is like keptPublishCount, but the kept count of publications stays
	// valid even if the current attempt fails.
	keptFinalPublishCount bool
}

// pruneOldValuesAndAnswers returns a history without the oldest answers to signals, and without the outdated
// versions of published values. An outdated version that a replay needs is kept, without its
// result. fence identifies the current attempt.
func pruneOldValuesAndAnswers(done []Step, fence uint64) []Step {
	kept := make([]Step, 0, len(done))
	values := make(map[string]valuePruneState)
	// droppedAnswers holds the verdict of each answer that is pruned, by signal name and request id.
	droppedAnswers := make(map[[2]string]Verdict)
	answers, answerBytes := 0, int64(0)
	// hasLaterNonValueStep means that the current attempt has recorded a step after d that is not a
	// published value. If d is a published value, a replay then skips it even if the attempt fails.
	hasLaterNonValueStep := false
	for _, d := range slices.Backward(done) {
		hasLaterNonValueStep = hasLaterNonValueStep || (d.Fence == fence && d.Kind != StepValue)
		switch {
		case d.Kind == StepValue:
			before := values[d.Name]
			replayed := d.Ordinal > 0
			settled := replayed && (hasLaterNonValueStep || d.Fence != fence)
			after := valuePruneState{keptLatestVersion: true, keptPublishCount: before.keptPublishCount || replayed, keptFinalPublishCount: before.keptFinalPublishCount || settled}
			if after == before {
				continue
			}
			values[d.Name] = after
			if before.keptLatestVersion {
				d = Step{StepKey: d.StepKey, At: d.At, Fence: d.Fence, Ordinal: d.Ordinal, Omitted: true}
			}
		case d.Kind == StepAnswer:
			if answers == KeptAnswers || answerBytes >= KeptAnswerBytes {
				droppedAnswers[[2]string{d.Name, d.RequestID}] = d.Verdict
				continue
			}
			answers++
			answerBytes += d.ResultSize()
		case d.IsSignal():
			if verdict, dropped := droppedAnswers[[2]string{d.Name, d.RequestID}]; dropped {
				d.Answered = true
				d.Verdict = verdict
			}
		}
		kept = append(kept, d)
	}
	slices.Reverse(kept)
	return kept
}

// withLatestValuesOnly returns a copy of a history without the published values that newer ones
// have replaced. A replay would need some of those, so the history must not be replayed afterwards.
func withLatestValuesOnly(s *Steps) []Step {
	done := slices.Clone(s.Done)
	if s.Published().Steps == 0 {
		return done
	}
	for i := range done {
		done[i].Ordinal = 0
	}
	return pruneOldValuesAndAnswers(done, 0)
}
