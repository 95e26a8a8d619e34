package fsm

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// A task can lose steps in three ways. A retry drops the failures that would only make it fail
// again, and never an effect (S25). A retry from a step, and a restart by the task's handler, also
// drop effects. Those two start a new round, which gives the steps new idempotency keys.

// prepareStepsForRetry prepares the history of the draft t for a manual retry. from names the first
// step to run again, or is empty.
func (m *Machine) prepareStepsForRetry(q *queueState, t *Task, from string) {
	s := t.Steps()
	if s.Len() == 0 {
		return
	}
	if !m.atLevel(feature.Workflows) {
		prepareStepsLevel3(q, t)
		return
	}
	if base.Mutated("S25") && t.IsChild() {
		t.ReplaceSteps(nil, nil)
	}
	if from != "" {
		t.ReplaceSteps(s.Before(from)).Round++
	}
	s = t.ReplaceSteps(m.withoutUnhandledFailures(t.Steps()))
	if len(s.Calls) > 0 && !m.atLevel(feature.Cascades) {
		m.childTasks.work = append(m.childTasks.work, childTaskAction{actionResumeCalls, t.ID})
	}
	// the handler may not have seen the other steps
	t.RepublishAfter(func(d *Step) bool { return d.Fence != 0 || d.Ends != nil })
	q.updateTaskClass(t)
}

// withoutUnhandledFailures returns the steps without the failures that the handler has not handled.
// It also returns the open calls, to which it adds the calls among those failures. A failure counts
// as handled if an effect, such as a refund or a fallback, has followed it. Retrying the failed
// operation would then add a second effect to that one.
func (m *Machine) withoutUnhandledFailures(s *Steps) (done []Step, calls []*Wait) {
	calls = slices.Clone(s.Calls)
	effects, tries := findLatestEffects(s), failingSteps(s)
	for name, last := range tries { // order-free: each name is decided independently
		if effects.anyFollows(s, last) {
			delete(tries, name)
		}
	}
	for i, d := range s.Done {
		_, failing := tries[d.Name]
		switch {
		case (d.Kind == StepFailure || d.Kind == StepBackoff) && failing:
			continue
		case d.Error == "" || d.Fence != 0:
		case d.Kind != StepCall && !effects.anyFollows(s, i):
			continue
		case d.Kind == StepCall:
			if _, ok := m.tasks.Get(d.Task); ok && !effects.anyFollows(s, i) {
				calls = append(calls, cmp.Or(d.Ends, &Wait{StepKey: d.StepKey, Since: d.At, Task: d.Task}))
				continue
			}
		}
		done = append(done, d)
	}
	renumberSignals(done)
	slices.SortFunc(calls, func(a, b *Wait) int { return cmp.Compare(a.Task, b.Task) })
	unifyGroupLimits(nil, calls)
	return done, calls
}

// isAbandoned reports whether t is a child task whose caller has continued without it, or whether
// the same is true for one of its callers. Retrying t would then add an effect to whatever that
// caller did instead. archived supplies callers that are not in the state, and may be nil.
func (m *Machine) isAbandoned(t *Task, archived map[uint64]*Task) bool {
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
		case caller.IsReplaced() && m.atLevel(feature.Cascades): // the caller cannot be retried (S28)
			return true
		case caller.Steps().FindCall(t.ID) == nil && !m.childTasks.unhandledCalls.lookup(caller.Steps())[t.ID]:
			return true
		}
		t = caller
	}
	return false
}

// unhandledCallCache caches the failed children that a retry of one caller would resume, so that a
// bulk retry of many children does not scan the caller's steps for each of them.
type unhandledCallCache struct {
	steps *Steps
	tasks map[uint64]bool
}

func (u *unhandledCallCache) lookup(s *Steps) map[uint64]bool {
	if u.steps != s {
		u.steps, u.tasks = s, make(map[uint64]bool)
		effects := findLatestEffects(s)
		for i := range s.Done {
			if d := &s.Done[i]; d.Kind == StepCall && d.Error != "" && d.Fence == 0 && !effects.anyFollows(s, i) {
				u.tasks[d.Task] = true
			}
		}
	}
	return u.tasks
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

// concurrentStepStart returns a Wait that records the start of a step which was already running
// when its attempt's last n failures were recorded. It returns nil if there are no such failures.
// Judged by its position alone, the step would look like the handler's reaction to those failures.
func concurrentStepStart(s *Steps, step *Step, n uint32) (began *Wait) {
	for i := len(s.Done) - 1; i >= 0 && n > 0; i-- {
		if d := &s.Done[i]; d.Kind == StepFailure && d.Fence == step.Fence {
			began = &Wait{StepKey: step.StepKey, Since: d.At - 1, Fence: step.Fence}
			n--
		}
	}
	return began
}

// latestEffects holds the latest start of an operation with an external effect, by each of three
// orders. Such operations are steps, calls and answers.
type latestEffects struct {
	byFence, byTime, byPosition record.StartPoint
}

func findLatestEffects(s *Steps) latestEffects {
	none := record.StartPoint{Position: -1}
	e := latestEffects{none, none, none}
	consider := func(a record.StartPoint) {
		if a.Fence > e.byFence.Fence {
			e.byFence = a
		}
		if a.Position > e.byPosition.Position {
			e.byPosition = a
		}
		if a.Position < 0 && a.At > e.byTime.At {
			e.byTime = a
		}
	}
	tried := make(map[string]bool) // a step starts with its first try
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

// anyFollows reports whether an effect started after the step at position i.
func (e *latestEffects) anyFollows(s *Steps, i int) bool {
	return e.byFence.Follows(s, i) || e.byTime.Follows(s, i) || e.byPosition.Follows(s, i)
}

// restartWorkflow finishes an attempt whose handler restarts with a new input and without its
// steps. The history keeps the unreceived signals, the receipts of the received signals, and the
// latest values and answers.
func (m *Machine) restartWorkflow(q *queueState, old *Task, digest uint64, c *fsmpb.Restart) {
	received := make(map[string]uint64, len(c.GetReceived()))
	for _, r := range c.GetReceived() {
		received[r.GetName()] = r.GetAmount()
	}
	done := []Step{{StepKey: StepKey{Kind: StepRestart}, Result: c.GetPayload(), Blob: c.GetPayloadBlob(), ContentType: c.GetContentType(), At: m.now, Fence: old.Fence}}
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
			receipts = append(receipts, signalReceipt(d.Name, d.RequestID)...)
		}
	}
	done[0].RequestID = string(receipts[max(len(receipts)-maxReceipts*receiptBytes, 0):])
	renumberSignals(done)
	m.abandonCalls(old.Steps().Calls)
	t := *old
	t.EndAttempt(EndedAttempt{Cause: CauseParked, Verb: VerbFail, Digest: digest, At: m.now})
	t.SetResult(&record.NoResultFields, "")
	t.Failures = 0
	t.Crashes = 0
	t.SoloCrashes = 0
	t.ReplaceSteps(done, nil).Round++
	q.updateTaskClass(&t)
	m.requeueAfter(q, old, &t, 0, CauseParked) // requeue at the back, so that a restart loop cannot starve other tasks
}
