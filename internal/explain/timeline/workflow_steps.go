package timeline

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// The titles (Part.What) of the timeline entries that come from a workflow's history.
const (
	stepTitle         = "step"
	childTaskTitle    = "child task"
	sleepTitle        = "sleep"
	signalTitle       = "signal"
	publishedTitle    = "published"
	outsideStepsTitle = "ran outside steps"
)

// workflowBuilder converts a task's steps and waits into the entries of a Workflow.
type workflowBuilder struct {
	Workflow
	tryEvents
	task         *taskraftv1.Task
	errorsHidden bool // errors are withheld from the viewer; see Facts.ErrorsHidden

	attemptStart map[uint64]time.Time // the start time of each attempt, keyed by its fencing token
	// stepTimes holds the times at which all steps were recorded. attemptStepTimes holds only the
	// times of the steps that an attempt recorded, unlike signals and finished waits. Both are
	// sorted.
	stepTimes, attemptStepTimes []time.Time
	// the sender of each signal, from its event, keyed by the signal's time as UnixNano
	senders               map[int64]string
	stepIndex             map[string]int         // index in Entries, keyed by step name
	signalIndex           map[signalReplyKey]int // index in Entries of each signal to which the handler can reply
	valueIndex            map[string]int         // index in Values, keyed by name
	finishedBackoffs      map[string]uint32      // number of finished backoffs, keyed by step name
	latestStepTime        time.Time              // the latest time of the steps added so far
	lastNonSignalPosition int                    // index in Task.steps of the last step that is not a signal
	lastError             string                 // the latest error of a try or a child task
	// restartedAt is when the workflow last restarted with a new input, and retriedAt is when it
	// was last retried manually. Each is zero if that never happened.
	restartedAt, retriedAt time.Time
}

func newWorkflowBuilder(t *taskraftv1.Task, l *Life) *workflowBuilder {
	wb := &workflowBuilder{
		Life: l, task: t, latestStepTime: l.From,
		attemptStart: make(map[uint64]time.Time),
		senders:      make(map[int64]string), stepIndex: make(map[string]int), signalIndex: make(map[signalReplyKey]int), valueIndex: make(map[string]int), finishedBackoffs: make(map[string]uint32),
	}
	wb.Entries = make([]Entry, 0, len(t.GetSteps())+len(t.GetWaits()))
	for i := range l.Parts {
		switch p := &l.Parts[i]; {
		case p.Kind == Run && p.Why != resumedExplanation:
			wb.attemptStart[p.Fence] = p.From
		case p.Cause == eventSignalled:
			wb.senders[p.From.UnixNano()] = p.By
		case p.What == manualRetryTitle, p.What == compensateTitle:
			wb.retriedAt = p.From
		}
	}
	for _, s := range t.GetSteps() {
		wb.stepTimes = append(wb.stepTimes, s.GetTime().AsTime())
		if s.GetFence() != 0 {
			wb.attemptStepTimes = append(wb.attemptStepTimes, s.GetTime().AsTime())
		}
	}
	slices.SortFunc(wb.stepTimes, time.Time.Compare)
	slices.SortFunc(wb.attemptStepTimes, time.Time.Compare)
	return wb
}

// bookkeepingStepPattern matches the names of the steps and sleeps that the SDKs record for their own
// bookkeeping.
var bookkeepingStepPattern = regexp.MustCompile(` \((?:started|after cancelling|checking waits)(?: \d+)?\)$`)

func isBookkeepingStep(kind taskraftv1.StepKind, name string) bool {
	mayBeBookkeeping := kind == taskraftv1.StepKind_STEP_RUN || kind == taskraftv1.StepKind_STEP_SLEEP
	return mayBeBookkeeping && strings.HasSuffix(name, ")") && bookkeepingStepPattern.MatchString(name)
}

// addStep adds the step at a position of the history.
func (wb *workflowBuilder) addStep(position int, s *taskraftv1.Step) {
	at := s.GetTime().AsTime()
	e := Entry{From: at, To: at, Name: s.GetName(), Text: s.GetError(), Fence: s.GetFence(), Step: s, Position: position}
	if s.GetSince() != nil {
		e.From = s.GetSince().AsTime()
	}
	if isBookkeepingStep(s.GetKind(), s.GetName()) {
		return
	}
	if s.GetKind() != taskraftv1.StepKind_STEP_RESTART {
		wb.addFailedAttempts(s.GetFence())
	}
	if !IsSignal(s.GetKind()) && s.GetKind() != taskraftv1.StepKind_STEP_ANSWER {
		wb.lastNonSignalPosition = position
	}
	switch s.GetKind() {
	case taskraftv1.StepKind_STEP_RUN, taskraftv1.StepKind_STEP_FAILURE:
		wb.addTry(e)
	case taskraftv1.StepKind_STEP_BACKOFF:
		wb.finishedBackoffs[e.Name] = s.GetIndex() + 1
	case taskraftv1.StepKind_STEP_CALL:
		wb.addChild(e)
	case taskraftv1.StepKind_STEP_SLEEP:
		e.Kind = Wait
		e.What = sleepTitle
		e.Redo = true
		wb.Entries = append(wb.Entries, e)
	case taskraftv1.StepKind_STEP_SIGNAL, taskraftv1.StepKind_STEP_REPEATED_SIGNAL:
		wb.addSignal(e)
	case taskraftv1.StepKind_STEP_ANSWER:
		wb.addSignalReply(e)
	case taskraftv1.StepKind_STEP_VALUE:
		wb.addValue(e)
	case taskraftv1.StepKind_STEP_RESTART:
		e.What = "restarted with a new input"
		e.Why = "the history before it was dropped"
		wb.restartedAt = at
		wb.Entries = append(wb.Entries, e)
	}
	if at.After(wb.latestStepTime) {
		wb.latestStepTime = at
	}
}

// addTry adds one finished try of a step, that is, one call of the step's function. The task stores
// only the time at which the try finished, so the start comes from an event or is estimated.
func (wb *workflowBuilder) addTry(e Entry) {
	wb.setTryStart(&e, wb.tryStart[recordedTry{e.Name, e.To.UnixNano()}])
	e.Kind = Run
	e.Cause = "completed"
	e.Redo = true
	if e.Step.GetKind() == taskraftv1.StepKind_STEP_FAILURE {
		e.Cause = "failed"
		e.State = "failed"
		e.Bad = true
		wb.lastError = e.Text
		wb.FailedTries++
	}
	wb.attachTry(e)
}

// attachTry updates a step's line in the timeline to show try, the latest call of the step's
// function. If the step has earlier tries, all its tries are listed below that line.
func (wb *workflowBuilder) attachTry(try Entry) {
	i, known := wb.stepIndex[try.Name]
	if !known {
		try.What = stepTitle
		wb.stepIndex[try.Name] = len(wb.Entries)
		wb.Entries = append(wb.Entries, try)
		wb.Steps++
		return
	}
	step := &wb.Entries[i]
	tries := step.Below
	if len(tries) == 0 {
		tries = append(tries, asTryEntry(*step, 1))
	}
	tries = append(tries, asTryEntry(try, len(tries)+1))
	try.What = stepTitle
	try.From = step.From
	try.Redo = try.Redo || step.Redo
	*step = try
	step.Text, step.Below = "", tries
}

// asTryEntry converts a step's timeline line to a numbered try, as it is listed below the step. The
// try has no result, because the step's own line shows that.
func asTryEntry(e Entry, number int) Entry {
	e.What = fmt.Sprint("try ", number)
	e.Name = ""
	e.Redo = false
	e.Step = nil
	e.State = cmp.Or(e.State, "succeeded")
	return e
}

func (wb *workflowBuilder) addChild(e Entry) {
	e.Kind = Run
	e.What = childTaskTitle
	e.Task = e.Step.GetTask()
	e.Redo = true
	// The error of a child task that did not succeed starts with that task's state. An error
	// without a state is only a notice for old workers that the child's result is omitted.
	state, message, _ := strings.Cut(e.Text, ": ")
	switch {
	case wb.errorsHidden:
		e.Kind, e.State = Wait, "finished"
	case state == taskraftv1.TaskState_CANCELLED.String():
		e.Cause = "cancelled"
		e.State = "cancelled"
		e.Text = message
		e.Bad = true
	case state == taskraftv1.TaskState_DEAD.String():
		e.Cause = "failed"
		e.State = "failed"
		e.Text = message
		e.Bad = true
	case e.Step.GetOmitted():
		e.Cause = "completed"
		e.Text = ""
		e.Why = "see that task for its result"
	case e.Text != "":
		e.Cause = "failed"
		e.State = "failed"
		e.Bad = true
	default:
		e.Cause = "completed"
	}
	if e.Bad {
		wb.lastError = e.Text
	}
	wb.Entries = append(wb.Entries, e)
	wb.Children++
}

func (wb *workflowBuilder) addValue(e Entry) {
	e.What, e.From = publishedTitle, e.To
	if version := e.Step.GetIndex(); version > 1 {
		e.Why = fmt.Sprint("version ", version)
	}
	wb.Entries = append(wb.Entries, e)
	if i, known := wb.valueIndex[e.Name]; known {
		wb.Values[i] = e
		return
	}
	wb.valueIndex[e.Name] = len(wb.Values)
	wb.Values = append(wb.Values, e)
}

// addUnfinishedEntries adds the unfinished waits and the running steps.
func (wb *workflowBuilder) addUnfinishedEntries() {
	for _, w := range wb.task.GetWaits() {
		e := Entry{Kind: Wait, From: w.GetSince().AsTime(), To: wb.Life.To, Name: w.GetName(), Task: w.GetTask(), State: "unfinished", Redo: w.GetTask() != 0}
		if wb.Life.Live {
			e.Open = true
			e.State = "waiting"
			e.Until = toTime(w.GetUntil())
		}
		switch w.GetKind() {
		case taskraftv1.StepKind_STEP_BACKOFF:
			wb.markRetrying(e)
			continue
		case taskraftv1.StepKind_STEP_CALL:
			e.What = childTaskTitle
			wb.Children++
		case taskraftv1.StepKind_STEP_SLEEP:
			e.What = sleepTitle
		default:
			e.What = signalTitle
		}
		if !isBookkeepingStep(w.GetKind(), e.Name) {
			wb.Entries = append(wb.Entries, e)
		}
	}
	attempt := wb.task.GetAttempt()
	for _, s := range wb.task.GetRunningSteps() {
		try := Entry{
			State: "running",
			Kind:  Run, From: s.GetStartTime().AsTime(), To: wb.Life.To, Open: true, Name: s.GetName(), Worker: attempt.GetWorkerId(), Fence: attempt.GetFence(),
		}
		// Skip a step that has completed since the worker reported it as running.
		if i, known := wb.stepIndex[try.Name]; !known || wb.Entries[i].Cause != "completed" {
			wb.attachTry(try)
			wb.tries = append(wb.tries, trySpan{from: try.From, to: try.To})
		}
	}
}

// markRetrying marks a step as waiting for its next try.
func (wb *workflowBuilder) markRetrying(wait Entry) {
	i, known := wb.stepIndex[wait.Name]
	if !known || !wait.Open {
		return
	}
	step := &wb.Entries[i]
	if len(step.Below) == 0 {
		step.Below = []Entry{asTryEntry(*step, 1)}
	}
	step.To = wait.To
	step.Until = wait.Until
	step.Open = true
	step.State, step.Text = "retrying", ""
}

// finishSteps completes the entries of steps, once all of their tries are known.
func (wb *workflowBuilder) finishSteps() {
	for _, i := range wb.stepIndex {
		step := &wb.Entries[i]
		if step.Bad && !step.Open && wb.willRetry(step.Step) {
			step.State = "retrying"
			step.Open = true
			step.To = wb.Life.To
		}
		if step.Bad {
			step.Step = nil // a failed try's result is only the SDK's bookkeeping
		}
		if n := len(step.Below); n > 1 && !step.Open {
			step.Why = fmt.Sprintf("after %d tries", n)
		}
	}
}

// willRetry reports whether a step's failed try is known to be followed by another try. It is
// called for steps that are not currently waiting in a backoff.
func (wb *workflowBuilder) willRetry(try *taskraftv1.Step) bool {
	if !wb.Life.Live || wb.task.GetParkedFor() != nil {
		return false
	}
	// The SDKs record a result with a step's last failed try, so a failed try without a result is
	// not the last. That test needs a visible error, because a viewer from whom the error is hidden
	// cannot see the result either.
	notLast := try.GetError() != "" && len(try.GetResult()) == 0
	return wb.finishedBackoffs[try.GetName()] > try.GetIndex() || (notLast && try.GetFence() == wb.task.GetAttempt().GetFence())
}
