package fsm

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// A workflow can lose recorded steps in three ways:
//   - A plain retry drops the recorded failures that would only make the workflow fail again. It
//     never drops a step that had a side effect (S25).
//   - A retry from a step drops that step and the later ones, even if they had side effects. A retry
//     from the start drops all of them.
//   - A restart by the task's handler also drops steps that had side effects.
//
// The last two increment Steps.Round, which gives the steps new idempotency keys.

// prepareStepsForRetry drops the steps that a manual retry of t must run again. t must be a copy
// of the stored task.
func (m *Machine) prepareStepsForRetry(q *queueState, t *Task, opts retryOptions) {
	s := t.Steps()
	if s.Len() == 0 {
		q.withdrawCancellation(t) // the archive may have dropped the steps
		return
	}
	if !m.atLevel(feature.Workflows) {
		dropFailedStepsBelowLevel4(q, t)
		return
	}
	if base.Mutated("S25") && t.IsChild() {
		t.ReplaceSteps(nil, nil)
	}
	if opts.redo.IsSet() {
		t.ReplaceSteps(opts.redo.Kept(s)).Round++
		q.withdrawCancellation(t)
	}
	if opts.failedStep != "" {
		t.ReplaceSteps(withoutFailuresOf(t.Steps(), opts.failedStep), t.Steps().Calls)
	}
	s = t.ReplaceSteps(m.withoutUnhandledFailures(t.Steps()))
	if len(s.Calls) > 0 && !m.atLevel(feature.Cascades) {
		m.childTasks.pendingActions = append(m.childTasks.pendingActions, childTaskAction{actionRetryChildren, t.ID})
	}
	// Make the replay publish the handler's last published values again, instead of skipping them.
	// To find the values that came last, consider only the steps that the handler recorded or
	// waited for. It may never have seen the other steps, such as signals that arrived early.
	t.RepublishAfter(func(d *Step) bool { return d.Fence != 0 || d.Ends != nil })
	q.updateRequiredWorkerFeatures(t)
}

// withoutFailuresOf returns the steps of s without the failed tries and backoffs of the named step,
// unless that step has succeeded.
func withoutFailuresOf(s *Steps, name string) []Step {
	_, isFailing := failingSteps(s)[name]
	return slices.DeleteFunc(slices.Clone(s.Done), func(d Step) bool {
		return isFailing && d.Name == name && (d.Kind == StepFailure || d.Kind == StepBackoff)
	})
}

// keepsOutdatedSteps reports whether a retry would give t a new payload, and keep results of the old
// payload although the client has not asked for that.
func (m *Machine) keepsOutdatedSteps(t *Task, opts retryOptions) bool {
	if !m.atLevel(feature.ChosenSteps) || opts.redo.IsSet() || opts.keepsSteps || opts.change == nil || !changesInput(t, opts.change) {
		return false
	}
	hasResult := func(d Step) bool { return d.Kind == StepRun || d.Kind == StepCall || d.Kind == StepAnswer }
	return len(t.Steps().Calls) > 0 || slices.ContainsFunc(t.Steps().Done, hasResult)
}

// withoutUnhandledFailures returns the history that a retry starts with. done holds the steps
// without the failures that the handler has not handled. calls holds the child tasks to wait for:
// those that were still awaited, and those whose failures were dropped.
//
// A failure counts as handled if the handler has started an operation with a side effect after it,
// such as a refund or a fallback. Such a failure is kept, because otherwise both that operation and
// the retried one would take effect. The failure of a compensation is never handled.
func (m *Machine) withoutUnhandledFailures(s *Steps) (done []Step, calls []*Wait) {
	calls = slices.Clone(s.Calls)
	effects, tries := findLatestEffects(s), failingSteps(s)
	var ofCompensations map[string]bool
	if m.atLevel(feature.Compensations) {
		ofCompensations = stepsOfFailedCompensations(s, tries)
	}
	for name, last := range tries { // order-free: each name is decided independently
		if effects.anyStartedAfterStep(s, last) && !ofCompensations[name] {
			delete(tries, name)
		}
	}
	for i, d := range s.Done {
		_, failing := tries[d.Name]
		switch {
		case (d.Kind == StepFailure || d.Kind == StepBackoff) && failing:
			continue
		case d.Error == "" || d.Fence != 0:
		case d.Kind != StepCall && !effects.anyStartedAfterStep(s, i):
			continue
		case d.Kind == StepCall:
			if _, ok := m.tasks.Get(d.Task); ok && !effects.anyStartedAfterStep(s, i) {
				calls = append(calls, cmp.Or(d.Ends, &Wait{StepKey: d.StepKey, Since: d.At, Task: d.Task}))
				continue
			}
		}
		done = append(done, d)
	}
	renumberSignals(done)
	slices.SortFunc(calls, func(a, b *Wait) int { return cmp.Compare(a.Task, b.Task) })
	unifyChildConcurrencyLimits(nil, calls)
	return done, calls
}

// isAbandoned reports whether t is a child task whose calling workflow has continued without it, or
// whether the same is true for one of t's ancestors. If t were retried, its side effects would come
// on top of whatever that workflow did instead. archived supplies callers that are not in the
// state, and may be nil.
func (m *Machine) isAbandoned(t *Task, archived map[uint64]*Task) bool {
	return m.isAbandonedWith(&m.childTasks.retryableChildrenCache, t, archived)
}

// isAbandonedWith is isAbandoned with the caller's own cache.
func (m *Machine) isAbandonedWith(cache *unhandledChildFailureCache, t *Task, archived map[uint64]*Task) bool {
	for t.IsChild() {
		caller, ok := m.tasks.Get(t.Extras.Follows)
		if !ok {
			caller, ok = archived[t.Extras.Follows]
		}
		switch {
		case !ok || caller.State == Succeeded:
			return true
		case caller.Unfinished():
			return caller.Steps().FindCall(t.ID) == nil
		// A newer task with the same unique key has replaced the calling workflow. A replaced task
		// must not run again (S28), so the workflow can never resume t.
		case caller.IsReplaced() && m.atLevel(feature.Cascades):
			return true
		case caller.Steps().FindCall(t.ID) == nil && !cache.lookup(caller.Steps())[t.ID]:
			return true
		}
		t = caller
	}
	return false
}

// unhandledChildFailureCache caches, for one workflow, the failed child tasks that a retry of that
// workflow would run again. It saves a bulk retry of many children from scanning the workflow's
// steps for each child.
type unhandledChildFailureCache struct {
	steps          *Steps
	failedChildIDs map[uint64]bool
}

func (u *unhandledChildFailureCache) lookup(s *Steps) map[uint64]bool {
	if u.steps != s {
		u.steps, u.failedChildIDs = s, make(map[uint64]bool)
		effects := findLatestEffects(s)
		for i := range s.Done {
			if d := &s.Done[i]; d.Kind == StepCall && d.Error != "" && d.Fence == 0 && !effects.anyStartedAfterStep(s, i) {
				u.failedChildIDs[d.Task] = true
			}
		}
	}
	return u.failedChildIDs
}

// failingSteps maps the name of each step that has failed and never succeeded to the position of
// its last failure.
func failingSteps(s *Steps) map[string]int {
	last := make(map[string]int)
	for i := range s.Done {
		switch d := &s.Done[i]; d.Kind {
		case StepFailure:
			last[d.Name] = i
		case StepRun:
			delete(last, d.Name)
		}
	}
	return last
}

// concurrentStepStart backdates the start of a step that was already running when its attempt's
// last n failures were recorded. It returns a Wait that starts just before those failures, or nil
// if there are none. Without it, the step's position in the history would make it look like the
// handler's reaction to those failures.
func concurrentStepStart(s *Steps, step *Step, n uint32) (began *Wait) {
	for i := len(s.Done) - 1; i >= 0 && n > 0; i-- {
		if d := &s.Done[i]; d.Kind == StepFailure && d.Fence == step.Fence {
			began = &Wait{StepKey: step.StepKey, Since: d.At - 1, Fence: step.Fence}
			n--
		}
	}
	return began
}

// latestEffects records when a workflow last started an operation with a side effect: a step, a
// child task or the answer to a signal. Whether an operation started after a given step is decided
// by fencing token, by time or by position in the history, depending on the two (see
// record.StartPoint.Follows). It therefore holds the latest operation in each of these three
// orders.
type latestEffects struct {
	latestByFence, latestByTime, latestByPosition record.StartPoint
}

func findLatestEffects(s *Steps) latestEffects {
	none := record.StartPoint{Position: -1}
	e := latestEffects{none, none, none}
	consider := func(a record.StartPoint) {
		if a.Fence > e.latestByFence.Fence {
			e.latestByFence = a
		}
		if a.Position > e.latestByPosition.Position {
			e.latestByPosition = a
		}
		if a.Position < 0 && a.At > e.latestByTime.At {
			e.latestByTime = a
		}
	}
	// tried holds the names of the steps seen so far. A step that ran several times counts as
	// started when it first ran.
	tried := make(map[string]bool)
	for i := range s.Done {
		switch d := &s.Done[i]; {
		case d.Kind == StepCall, d.Kind == StepAnswer:
			consider(s.StartPointAt(i))
		case (d.Kind == StepRun || d.Kind == StepFailure) && !tried[d.Name]:
			tried[d.Name] = true
			consider(s.StartPointAt(i))
		}
	}
	for _, w := range s.Calls {
		consider(w.StartPoint())
	}
	return e
}

// anyStartedAfterStep reports whether the workflow started an operation with a side effect after the step at
// position i.
func (e *latestEffects) anyStartedAfterStep(s *Steps, i int) bool {
	return e.latestByFence.Follows(s, i) || e.latestByTime.Follows(s, i) || e.latestByPosition.Follows(s, i)
}

// restartWorkflow finishes an attempt whose handler restarts with a new input and without its
// steps. The history keeps only the following:
//   - The signals that the handler has not received.
//   - Digests of the received signals, in order to recognize duplicates.
//   - The latest published values, and the answers to signals.
func (m *Machine) restartWorkflow(q *queueState, old *Task, digest uint64, c *fsmpb.Restart) {
	received := make(map[string]uint64, len(c.GetReceived()))
	for _, r := range c.GetReceived() {
		received[r.GetName()] = r.GetAmount()
	}
	done := []Step{{Kind: StepRestart, Result: c.GetPayload(), Blob: c.GetPayloadBlob(), ContentType: c.GetContentType(), At: m.now, Fence: old.Fence}}
	var receipts []byte
	for _, d := range withLatestValuesOnly(old.Steps()) {
		switch {
		case d.IsPublished():
			done = append(done, d)
		case d.Kind == StepRestart:
			receipts = append(receipts, d.RequestID...)
		case !d.IsSignal():
		case uint64(d.Index) >= received[d.Name]:
			d.Ends = nil
			done = append(done, d)
		case d.RequestID != "":
			receipts = append(receipts, signalDigest(d.Name, d.RequestID)...)
		}
	}
	done[0].RequestID = string(receipts[max(len(receipts)-maxSignalDigests*signalDigestBytes, 0):])
	renumberSignals(done)
	m.enqueueChildCancellations(old.Steps().Calls)
	t := *old
	t.EndAttempt(EndedAttempt{Cause: CauseParked, Verb: VerbFail, Digest: digest, At: m.now})
	t.SetResult(&record.NoResultFields, "")
	t.Failures = 0
	t.Crashes = 0
	t.SoloCrashes = 0
	t.ReplaceSteps(done, nil).Round++
	if t.Saga != NoSaga {
		q.setSagaState(&t, NoSaga)
	}
	q.clearCutOff(&t)
	q.updateRequiredWorkerFeatures(&t)
	m.requeueAfter(q, old, &t, 0, CauseParked) // requeue at the back, so that a restart loop cannot starve other tasks
}
