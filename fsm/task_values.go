package fsm

import (
	"bytes"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// A handler publishes values, and answers the signals that have a request id (S55). Both are steps, with a budget of
// their own (task_history_limits.go). A new value replaces the one before it, and new answers push out old ones, so they
// never fill a history. Neither counts as progress: an attempt that only publishes and fails uses up its attempts.

// The limits of published values and answers.
const (
	MaxValueNames = 1000
	MaxValueBytes = 32 << 20 // of the latest values of all names

	// A task keeps at least its newest KeptAnswers answers, unless the newer ones have KeptAnswerBytes.
	KeptAnswers     = 1000
	KeptAnswerBytes = 16 << 20

	maxRejectionBytes = 1 << 10 // bytes of a handler's reason

	// Pruning rewrites the history, so it waits until there is this much to drop.
	maxOutdatedBytes = 256 << 10
	spareAnswers     = 250

	// A record must stay small. Beyond maxInlinePublishedBytes, a result of more than maxSmallPublishedBytes bytes becomes a blob.
	maxInlinePublishedBytes = 256 << 10
	maxSmallPublishedBytes  = 256
)

// publishValue records a value that a task's present attempt has published.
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
	return m.addPublished(old, value)
}

// isRepeatedValue reports whether the attempt has recorded this value before, or a later one.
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

// answerRequest records the first answer to a signal of the present round. Nobody waits for any other.
func (m *Machine) answerRequest(old *Task, c *fsmpb.StepDone) Outcome {
	request := old.Steps().FindRequest(c.GetName(), c.GetAnswers())
	if request == nil || request.Kind == StepAnswer || request.Answered {
		return Duplicate
	}
	answer := m.publishedStep(StepAnswer, c)
	answer.RequestID = c.GetAnswers()
	answer.Error = Clip(c.GetError(), maxRejectionBytes)
	return m.addPublished(old, answer)
}

func (m *Machine) publishedStep(kind StepKind, c *fsmpb.StepDone) Step {
	return Step{
		StepKey: StepKey{Kind: kind, Name: c.GetName()}, Result: c.GetResult(), Blob: c.GetResultBlob(), ContentType: c.GetContentType(),
		At: m.now, Fence: c.GetFence(),
	}
}

// addPublished adds a value or an answer to a task's history.
func (m *Machine) addPublished(old *Task, step Step) Outcome {
	if !m.blobs.attemptOwns(old, step.Blob) {
		return NoBlob
	}
	storeAsBlob := len(step.Result) > maxSmallPublishedBytes && old.Steps().Published().Inline > maxInlinePublishedBytes
	if storeAsBlob {
		m.storeBundle(old.Queue, step.Result)
		step.Blob = record.BlobRef(step.Result)
		step.Result = nil
	}
	q, t := m.queueStates[old.Queue], *old
	t.EditSteps().Add(step)
	use := t.Steps().Published()
	if use.Outdated > maxOutdatedBytes || use.Answers > KeptAnswers+spareAnswers || use.AnswerBytes > 2*KeptAnswerBytes {
		t.RewriteSteps(prunePublished(t.Steps().Done, step.Fence))
	}
	q.updateTaskClass(&t)
	m.put(q, old, &t)
	m.emit(Event{Kind: StepRecorded, Task: &t, Fence: step.Fence, Name: step.Name})
	if storeAsBlob { // as for an upload of the attempt
		m.evictUntilFits(t.Queue, 0, m.blobs.fitsReserve)
	}
	return Accepted
}

// keptVersions is what pruned has kept of one name.
type keptVersions struct {
	latest   bool
	replayed bool // the latest that a replay skips
	settled  bool // the latest that it skips even if the present attempt fails
}

// prunePublished returns a history without old answers and replaced values. A replaced value that a replay needs stays, without
// its result. fence is that of the present attempt.
func prunePublished(done []Step, fence uint64) []Step {
	kept := make([]Step, 0, len(done))
	values := make(map[string]keptVersions)
	answered := make(map[[2]string]bool) // the names and request ids of the answers that are dropped
	answers, answerBytes := 0, int64(0)
	followed := false // by another step of the present attempt
	for _, d := range slices.Backward(done) {
		followed = followed || (d.Fence == fence && d.Kind != StepValue)
		switch {
		case d.Kind == StepValue:
			before := values[d.Name]
			replayed := d.Ordinal > 0
			settled := replayed && (followed || d.Fence != fence)
			after := keptVersions{latest: true, replayed: before.replayed || replayed, settled: before.settled || settled}
			if after == before {
				continue
			}
			values[d.Name] = after
			if before.latest {
				d = Step{StepKey: d.StepKey, At: d.At, Fence: d.Fence, Ordinal: d.Ordinal, Omitted: true}
			}
		case d.Kind == StepAnswer:
			if answers == KeptAnswers || answerBytes >= KeptAnswerBytes {
				answered[[2]string{d.Name, d.RequestID}] = true
				continue
			}
			answers++
			answerBytes += d.ResultSize()
		case d.IsSignal() && answered[[2]string{d.Name, d.RequestID}]:
			d.Answered = true
		}
		kept = append(kept, d)
	}
	slices.Reverse(kept)
	return kept
}

// prunedForReaders returns a copy of a history that no replay follows, with only the latest value of each name.
func prunedForReaders(s *Steps) []Step {
	done := slices.Clone(s.Done)
	if s.Published().Steps == 0 {
		return done
	}
	for i := range done {
		done[i].Ordinal = 0
	}
	return prunePublished(done, 0)
}
