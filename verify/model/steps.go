package model

import (
	"fmt"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// From feature level 2 on, a handler records steps, which later attempts do not repeat. It may also
// wait for a time, a signal or another task without occupying a slot (waits.go). The event that
// ends a wait is recorded as a step too.

// The kinds of steps, as the log numbers them.
const (
	stepKindResult     = 1
	stepKindSleep      = 2
	stepKindSignal     = 3
	stepKindCall       = 4
	stepKindFailedTry  = 5
	stepKindRetryDelay = 6
	stepKindRestart    = 8
	stepKindValue      = 9
	stepKindAnswer     = 10
)

// stepKey identifies a step within its task.
type stepKey struct {
	kind, index uint32
	name        string
}

// step is a permanent entry in a task's history.
type step struct {
	stepKey
	result, error string
	fence, task   uint64
	at            int64

	// fenceAtArrival is set for a step that the handler did not record itself, such as a signal. It
	// is the cluster's latest fencing token at the time when the step arrived. This and the next
	// fields are used from feature level 4 on.
	fenceAtArrival    uint64
	wait              *wait // the wait that the step ended
	sender, requestID string

	contentType string // set only for a restart whose payload was changed

	// blob is the reference of a blob that holds the result, in place of the result field. It is
	// used from feature level 5 on.
	blob string
	// childOwnsBlob is set if blob belongs to the child task that returned it, and not to this
	// task. That is the case below feature level 6.
	childOwnsBlob bool
	// unread marks a signal that the handler had not read when its task succeeded. It is used from
	// feature level 5 on.
	unread bool
	// passesOn marks a signal of signal-with-start. It is used from feature level 8 on.
	passesOn bool
	// skips is set for a published value. It is how many of the handler's calls to publish this
	// name a replay skips, because they have already had their effect. It is used from feature
	// level 6 on.
	skips   uint32
	binding bool // for an answer: a replay must agree with it
}

// describeSteps describes a task's steps, in the order in which its handler saw them. It then
// describes the timers, signals and child tasks that the task still waits for.
func (t *Task) describeSteps() (text string) {
	var seen []step
	for _, s := range t.steps {
		at := len(seen)
		for s.fence != 0 && at > 0 && seen[at-1].fence == 0 && seen[at-1].fenceAtArrival >= s.fence {
			at--
		}
		// A saga's cancellation stays ahead of the steps that were recorded after it.
		if i := slices.IndexFunc(seen, func(o step) bool { return o.stepKey == sagaSignal }); i >= at {
			signal := seen[i]
			seen = slices.Insert(slices.Delete(seen, i, i+1), at, signal)
			at++
		}
		seen = slices.Insert(seen, at, s)
	}
	for _, s := range seen {
		text += DescribeStep(s.kind, s.index, s.name, s.result+s.blob, s.error, s.sender, s.fence, s.task) + DescribeReplay(s.skips)
		if s.binding {
			text += Binding
		}
		if s.unread {
			text += Unreceived
		}
	}
	for _, w := range slices.Concat(t.timersAndSignals(), t.calls()) {
		text += DescribeWait(w.kind, w.index, w.name, w.until, w.task)
	}
	return text + DescribeRound(t.round, t.suspended)
}

// DescribeStep formats a step for Task.Steps.
func DescribeStep(kind, index uint32, name, result, err, sender string, fence, task uint64) string {
	return fmt.Sprintf("%d/%s/%d=%q %q from %q by #%d of %d; ", kind, name, index, result, err, sender, fence, task)
}

// Binding is the text that marks an answer in Task.Steps that a replay must agree with (S57).
const Binding = "binding; "

// Unreceived is the text that marks a signal as unread in Task.Steps. It comes right after the
// signal's description.
const Unreceived = "unreceived; "

// DescribeWait formats a timer, signal or child task that a workflow still waits for, for
// Task.Steps.
func DescribeWait(kind, index uint32, name string, until int64, task uint64) string {
	return fmt.Sprintf("waits for %d/%s/%d of %d until %d; ", kind, name, index, task, until)
}

// DescribeRound formats the end of Task.Steps. It tells how often the workflow was restarted or
// rewound to a step (round), and whether it is suspended (parked).
func DescribeRound(round uint32, parked bool) string {
	if round == 0 && !parked {
		return ""
	}
	return fmt.Sprintf("round %d, parked: %t", round, parked)
}

// findStep returns a recorded step, or nil.
func (t *Task) findStep(l stepKey) *step {
	if i := slices.IndexFunc(t.steps, func(s step) bool { return s.stepKey == l }); i >= 0 {
		return &t.steps[i]
	}
	return nil
}

func (t *Task) stepBytes() (n int) {
	for _, s := range t.steps {
		n += len(s.name) + len(s.result) + len(s.error)
	}
	return n
}

// hasStepCapacity reports whether a task's history has room for a step of the given size. The
// limits of feature level 4 and higher are not modelled, so it panics with unmodelled when a task
// comes near them.
func (m *Machine) hasStepCapacity(t *Task, size int) bool {
	if m.level < 4 {
		return len(t.steps) < 1000 && t.stepBytes()+size <= 1<<20
	}
	if len(t.steps)+len(t.waits) > 900 || t.stepBytes()+size > 1<<19 {
		panic(unmodelled("steps near their limits"))
	}
	return true
}

// checkpoint records the steps of attempts. It checks each fencing token as a completion does.
// Unlike a completion, a step of a STOPPING attempt does not confirm that the attempt has stopped.
// From feature level 4 on, such a step is still recorded.
func (m *Machine) checkpoint(c *fsmpb.Checkpoint) Result {
	if m.isOtherTokensWorker(c.GetWorker()) {
		return Result{Outcome: "OTHER_TOKEN"}
	}
	r := Result{Outcome: "ACCEPTED"}
	for _, i := range c.GetItems() {
		t, current, outcome := m.checkFence(attemptReport{i.GetTask(), i.GetFence(), c.GetWorker(), c.GetBoot(), "step", 0})
		switch {
		case i.GetResume() || i.GetHandler() != nil:
			outcome = m.applyHandlerReport(c, i)
		case current && t.State == Stopping:
			if m.level >= 4 && len(i.GetStart()) == 0 && i.GetDeferral() == nil {
				m.recordStep(t, i)
			}
			outcome = "STALE_TIMED_OUT"
			if t.Stop == "cancelled" {
				outcome = "TASK_CANCELLED"
			}
			m.noteSagaWhileStopping(t, i.GetStart())
		case current && !m.attemptUploaded(t, t.newCallBlobs(i.GetStart()...)):
			outcome = "NO_BLOB"
		case current && (len(i.GetStart()) > 0 || i.GetDeferral() != nil):
			outcome = "DUPLICATE"
			if m.noteSaga(t, i.GetStart(), nil) {
				outcome = "ACCEPTED"
			}
			if newWaits, _ := m.openWaits(t, t.Fence, i.GetStart(), i.GetDeferral()); len(newWaits) > 0 {
				outcome = "ACCEPTED"
				m.submitChildren(t, newWaits)
			}
			if t.isDeferredBy(t.Fence) {
				outcome = "DEFERRED"
			}
		case current:
			outcome = m.recordStep(t, i)
			if outcome == "ACCEPTED" && i.GetPublish() == 0 && i.GetAnswers() == "" {
				m.recordProgress(t)
			}
		case outcome == "CONFLICT": // the attempt has already reported its outcome
			outcome = m.staleOutcome(t)
		}
		r.Outcomes = append(r.Outcomes, outcome)
	}
	return r
}

// recordProgress resets the crash count of a task that has made progress. From feature level 4 on,
// it also resets the failure count.
func (m *Machine) recordProgress(t *Task) {
	t.Crashes, t.Solo = 0, 0
	if m.level >= 4 {
		t.Failures = 0
	}
}

// recordStep adds an attempt's step, unless it is already recorded, and returns the outcome.
func (m *Machine) recordStep(t *Task, i *fsmpb.StepDone) string {
	if i.GetAnswers() != "" {
		return m.answerRequest(t, i)
	}
	if i.GetPublish() > 0 {
		return m.publish(t, i)
	}
	s := step{kind: stepKindResult, name: i.GetName(), result: string(i.GetResult()), blob: i.GetResultBlob(), fence: i.GetFence(), at: m.now}
	if i.GetError() != "" {
		s.kind = stepKindFailedTry
		s.index = i.GetIndex()
		s.error = i.GetError()
	}
	outcome := m.admitStep(t, s)
	if outcome == "ACCEPTED" {
		failures := slices.DeleteFunc(slices.Clone(t.steps), func(o step) bool { return o.kind != stepKindFailedTry || o.fence != s.fence })
		if n := min(int(i.GetConcurrentFailures()), len(failures)); n > 0 { // the step started before the handler saw these failures
			s.wait = &wait{stepKey: s.stepKey, fence: s.fence, since: failures[len(failures)-n].at - 1}
		}
		m.touch(t)
		t.steps = append(slices.Clip(t.steps), s)
	}
	return outcome
}

// admitStep checks that a step is new and fits, and returns the outcome.
func (m *Machine) admitStep(t *Task, s step) string {
	switch old := t.findStep(s.stepKey); {
	case old != nil && old.result == s.result && old.blob == s.blob && old.error == s.error:
		return "DUPLICATE"
	case old != nil:
		return "CONFLICT"
	case t.findWait(s.stepKey) == nil && !m.hasStepCapacity(t, len(s.name)+len(s.result)):
		return "STEPS_FULL"
	case !m.attemptUploaded(t, collectRefs(nil, s.blob)):
		return "NO_BLOB"
	}
	return "ACCEPTED"
}

// finishSteps updates the steps of a task that has finished. It also abandons the task's children,
// and notifies its parent.
func (m *Machine) finishSteps(t *Task) {
	for _, w := range t.calls() {
		m.abandonChild(w.task)
	}
	t.waits = t.calls()
	t.suspended = false
	t.wakeAt = 0
	t.heldBack = false
	t.handler = suspendedHandler{}
	// No retry will resume the task's children, so the waits for them can be dropped.
	if t.State == Succeeded && m.level >= 8 {
		for _, w := range t.waits {
			left := step{stepKey: w.stepKey, error: "CANCELLED: caller", task: w.task, at: m.now, fenceAtArrival: m.lastFence, wait: w}
			t.steps = append(slices.Clip(t.steps), left)
		}
	}
	if t.State == Succeeded || m.level < 4 {
		t.waits = nil
	}
	if t.State == Succeeded && !m.queues[t.Queue].settings.GetKeepSteps() { // the results are no longer needed
		t.steps = withoutSupersededValues(t.steps)
		for i := range t.steps {
			if !t.steps[i].unread && !t.steps[i].isPublished() {
				t.steps[i].result = ""
				t.steps[i].blob = ""
				t.steps[i].contentType = ""
			}
		}
	}
	m.notifyParent(t)
}
