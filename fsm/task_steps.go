package fsm

import (
	"bytes"
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// A task's handler may record steps. After any crash, the next attempt does not run those steps
// again, but gets their recorded results. Each event that a handler waits for (task_waits.go) also
// becomes a step when it arrives, so that the next attempt finds it.

// ErrorNotInTime is the error of a wait for a signal that has timed out.
const ErrorNotInTime = "not in time"

// setRestartInput replaces the input of a restarted workflow with the payload of the change c. It
// does nothing if t has not restarted. t must be a copy of the stored task, and must not be
// suspended.
func setRestartInput(t *Task, c *fsmpb.Change) {
	if s := t.Steps(); t.HasRestarted() {
		done := slices.Clone(s.Done)
		done[0].Result = c.Payload
		done[0].Blob = c.PayloadBlob
		done[0].ContentType = firstSet(c.ContentType, nil, t.ContentType)
		t.ReplaceSteps(done, slices.Collect(s.Open()))
	}
}

// updateRequiredWorkerFeatures updates t's HasSteps and HasBlobs, which restrict the sessions that may run it. t
// must be a copy of the stored task.
//
// Only sessions that support steps get a task that has steps, because other sessions would run them
// again. Signals alone do not count, because they may have been meant for another task. Likewise,
// only sessions that support blobs get a task that needs blobs.
func (q *queueState) updateRequiredWorkerFeatures(t *Task) {
	if has := t.Steps().HasMoreThanSignals(); has != t.HasSteps || t.NeedsBlobs() != t.HasBlobs {
		o := *t.Options
		o.HasSteps, o.HasBlobs = has, t.NeedsBlobs()
		t.Options = q.internOptions(o)
	}
}

// finishHistory cancels the waits of a task that has just finished, and drops the data that its
// history no longer needs. From feature level 4 on, a task that can be retried remembers which
// child tasks it was waiting for. t must be a copy of the stored task.
func (m *Machine) finishHistory(q *queueState, t *Task) {
	s := t.Steps()
	m.enqueueChildCancellations(s.Calls)
	switch {
	case t.State == Succeeded && s.Len() > 0:
		done := s.Done
		if !q.rec.settings.GetKeepSteps() {
			done = withoutResults(s)
		}
		if m.atLevel(feature.KnownChildren) { // so that a deletion of the workflow finds them
			done = slices.Clip(done)
			for _, w := range s.Calls {
				done = append(done, Step{StepKey: w.StepKey, Error: Cancelled.String() + ": " + ReasonCaller, At: m.now, LastFence: m.lastFence, Task: w.Task, Ends: w})
			}
		}
		t.ReplaceSteps(done, nil)
		if t.HasBlobs {
			q.updateRequiredWorkerFeatures(t)
		}
	case len(s.Waits)+len(s.Calls) == 0 && !s.Parked && s.Handler == (record.HandlerState{}):
	case m.atLevel(feature.Workflows):
		t.ReplaceSteps(s.Done, s.Calls)
	default:
		t.ReplaceSteps(s.Done, nil)
	}
}

// withoutResults returns the history of a succeeded task without its results, except for unreceived
// signals, published values and answers, which clients may still read.
func withoutResults(s *Steps) []Step {
	done := withLatestValuesOnly(s)
	for i := range done {
		if d := &done[i]; !d.Unreceived && !d.IsPublished() {
			d.Result = nil
			d.Blob = ""
			d.ContentType = ""
			d.Bundle, d.BundleOffset = "", 0
		}
	}
	return done
}

// checkpoint applies a Checkpoint command, with which workflows record steps and start to wait for
// timers, signals and child tasks. It checks each item's fencing token in the same way as for a
// completion. A rejected completion finishes an attempt that is Stopping, but a rejected step does
// not.
func (m *Machine) checkpoint(c *fsmpb.Checkpoint) Result {
	if m.isForeignWorker(c.GetWorker()) {
		return Result{Outcome: OtherToken}
	}
	if !m.atLevel(feature.Workflows) {
		return m.checkpointBelowLevel4(c)
	}
	outcomes := make([]Outcome, len(c.GetItems()))
	for i, it := range c.GetItems() {
		t, o := m.checkFence(attemptReport{workerID: c.GetWorker(), workerBootID: c.GetBoot(), task: it.GetTask(), fence: it.GetFence()})
		starts := len(it.GetStart()) > 0 || it.GetDeferral() != nil
		switch {
		case it.GetResume() || it.GetHandler() != nil:
			o = m.updateSuspendedHandlerState(t, o, it)
		case o == Accepted && starts:
			o = m.startWaitsWhileRunning(t, it)
		case o == Accepted:
			o = m.recordStep(t, it)
		case o == Conflict: // the worker has already completed, failed or released the attempt
			o = staleOutcome(t)
		case t == nil || t.State != Stopping || t.Fence != it.GetFence():
		case starts:
			m.openSagaWhileStopping(t, it.GetStart())
		default:
			m.recordStep(t, it) // the step's effect has happened, and a retry must not repeat it
		}
		outcomes[i] = o
	}
	return Result{Outcome: Accepted, Outcomes: outcomes}
}

// recordStep records a step of a task's current attempt.
func (m *Machine) recordStep(old *Task, c *fsmpb.StepDone) Outcome {
	switch {
	case c.GetAnswers() != "":
		return m.answerRequest(old, c)
	case c.GetPublish() > 0:
		return m.publishValue(old, c)
	}
	s := Step{Kind: StepRun, Name: c.GetName(), Result: c.GetResult(), Blob: c.GetResultBlob(), ContentType: c.GetContentType(), At: m.now, Fence: c.GetFence()}
	if c.GetError() != "" {
		s.Kind = StepFailure
		s.Index = c.GetIndex()
		s.Error = Clip(c.GetError(), MaxError)
	}
	steps := old.Steps()
	if o := compareStep(steps, &s); o != Accepted {
		return o
	}
	use := m.historyUsage(steps)
	if use.stepCount >= MaxSteps+stepLimitMargin || use.chargedBytes > m.historyByteLimit() {
		return StepsFull
	}
	switch {
	case !m.blobs.attemptOwns(old, s.Blob):
		return NoBlob
	case steps.BlobBytes()-steps.Published().Large > MaxStepBlobs+maxStepBlobOverrunBytes:
		return StepsFull
	}
	s.Ends = concurrentStepStart(steps, &s, c.GetConcurrentFailures())
	q, t := m.queueStates[old.Queue], *old
	mustBundle := use.bytesWithInlineResults > maxInlineHistoryBytes
	if mustBundle {
		if ok := m.moveStepResultsToBlob(&t); !ok {
			return StepsFull
		}
	}
	// A recorded step is progress, which shows that the task's earlier failures and crashes were
	// transient. Reset their counts.
	if t.State != Stopping {
		t.Crashes, t.SoloCrashes = 0, 0
		t.Failures = 0
	}
	t.EditSteps().Add(s)
	q.updateRequiredWorkerFeatures(&t)
	m.put(q, old, &t)
	recorded := Event{Kind: StepRecorded, Task: &t, Fence: s.Fence, Name: s.Name}
	if c.GetElapsed() > 0 {
		recorded.Try = &StepTry{Elapsed: c.GetElapsed()}
	}
	m.emit(recorded)
	// The earlier steps' results were moved into a new blob above. Make space for that blob in the
	// same way as for one that the attempt uploads.
	if mustBundle {
		m.evictUntilFits(t.Queue, 0, m.blobs.fitsLimitForRunningTasks)
	}
	return Accepted
}

// compareStep returns Accepted for a new step, Duplicate if it equals the recorded step with its
// key, and otherwise Conflict.
func compareStep(s *Steps, step *Step) Outcome {
	switch done := s.Find(step.StepKey); {
	case done == nil:
		return Accepted
	case done.Error == step.Error && done.ContentType == step.ContentType && hasSameResult(done, step):
		return Duplicate
	}
	return Conflict
}

// hasSameResult reports whether a step that is reported again has the same result as the recorded
// step. If the recorded result has since been moved into a shared blob, it compares digests.
func hasSameResult(recorded, repeated *Step) bool {
	if recorded.Bundle != "" {
		return recorded.Blob == record.BlobRef(repeated.Result)
	}
	return recorded.Blob == repeated.Blob && bytes.Equal(recorded.Result, repeated.Result)
}
