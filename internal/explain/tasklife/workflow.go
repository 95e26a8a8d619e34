package tasklife

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// minShownDuration is how long a workflow must wait for a worker, or run outside steps, for that to get an entry.
const minShownDuration = time.Second

// Entry is a line of a workflow's timeline: a step, a wait or a signal, or a part of its Life that those do not explain.
// Its Kind is Run for work, and its Cause is "completed" if that work has succeeded.
type Entry struct {
	Part
	State string  // in words of ours; "" if What says all
	Below []Entry // the tries of a step, the answer to a signal, or the notable entries of a Fold

	Step     *taskraftv1.Step // that has its value; nil if there is none
	Position int              // of Step in Task.steps; of the first hidden entry in Workflow.Entries, for a Fold
	Redo     bool             // a manual retry can begin here, by Name
}

// Workflow is the timeline of a task that has steps. Suspensions end attempts, so it does not number attempts, and it
// shows only those that went wrong.
type Workflow struct {
	Life    *Life   // without the steps that only the record has
	Entries []Entry // in the order in which they began
	Values  []Entry // the current value of each published name, by name

	Steps, Children, FailedTries, FailedAttempts int
}

// IsWorkflow reports whether a task has used steps, waits or signals.
func IsWorkflow(t *taskraftv1.Task) bool {
	return len(t.GetSteps())+len(t.GetWaits())+len(t.GetRunningSteps()) > 0 || t.GetParkedFor() != nil ||
		slices.ContainsFunc(t.GetEnded(), func(a *taskraftv1.EndedAttempt) bool { return a.GetCause() == "parked" })
}

// BuildWorkflow returns the timeline of a task, or nil if it is no workflow. Its arguments are those of Of.
func BuildWorkflow(t *taskraftv1.Task, f Facts, now time.Time) *Workflow {
	aboutStep := func(e *taskraftv1.Event) bool { return e.GetType() == eventStepRecorded || e.GetStep() != "" }
	if !IsWorkflow(t) && !slices.ContainsFunc(f.Events, aboutStep) {
		return nil
	}
	f.skipRecordSteps = true
	wb := newWorkflowBuilder(t, Build(t, f, now))
	wb.errorsHidden = f.ErrorsHidden
	wb.readTries(f.Events)
	for i, s := range t.GetSteps() {
		wb.addStep(i, s)
	}
	wb.addFailedAttempts(math.MaxUint64)
	wb.addOpenEntries()
	wb.addTimeOutsideSteps()
	wb.finishSteps()
	wb.setSignalStates()
	wb.addLifeParts()
	slices.SortStableFunc(wb.Entries, func(a, b Entry) int { return a.From.Compare(b.From) })
	slices.SortFunc(wb.Values, func(a, b Entry) int { return strings.Compare(a.Name, b.Name) })
	return &wb.Workflow
}

// addLifeParts adds the parts of the task's life that its steps do not explain. Those that can cause a step, such as the submit or
// a retry, go first, because that step can have the same time.
func (wb *workflowBuilder) addLifeParts() {
	var first, rest []Entry
	for _, p := range wb.Life.Parts {
		e, shown := wb.entryForPart(p)
		switch {
		case !shown:
		case len(first) == 0:
			first = append(first, e)
		case e.From.Before(wb.restartedAt): // the history before a restart is gone
		case e.Kind == Moment && e.Cause == "":
			first = append(first, e)
		default:
			rest = append(rest, e)
		}
	}
	wb.Entries = slices.Concat(first, wb.Entries, rest)
}

// entryForPart returns the entry for a part of the task's life, if it needs one.
func (wb *workflowBuilder) entryForPart(p Part) (e Entry, shown bool) {
	e = Entry{Part: p}
	switch p.Kind {
	case Moment:
		if p.Cause == eventStepRecorded || p.Cause == eventSignalled {
			return wb.entryForDroppedStep(p)
		}
		return e, true
	case Wait:
		if latestAtOrBefore(wb.workedAt, p.To).After(p.From) { // a Trail has dropped the events of the attempts in between
			return e, false
		}
		if p.What == "waited "+whatNextAttempt && !p.Bad && wb.backoffFrom[p.From.UnixNano()] { // like the backoff of a step's policy
			return e, false
		}
		if p.Suspended {
			return e, p.Bad || p.Open && len(wb.task.GetWaits()) == 0
		}
		return e, p.Open || p.Bad || p.Why != "" || p.What != "waited "+whatNextAttempt && p.Took() >= minShownDuration
	case Run:
		return wb.attemptEntry(p)
	}
	return e, false
}

// attemptEntry returns the entry for what an attempt did after its last step.
func (wb *workflowBuilder) attemptEntry(p Part) (e Entry, shown bool) {
	e = Entry{Part: p, State: p.Outcome()}
	e.What = "attempt"
	if last := latestAtOrBefore(wb.recordedAt, p.To); last.After(p.From) {
		e.From = last
	}
	switch {
	case p.Open:
		e.What, e.Why = "handler", ""
		return e, len(wb.task.GetRunningSteps()) == 0
	case p.Cause == "parked", p.Cause == "completed", p.Cause == "":
		e.What, e.State, e.Cause = whatOutside, "", "completed"
		stepsKnown := len(wb.recordedAt) > 0 && !p.From.Before(wb.retriedAt)
		return e, stepsKnown && e.Took() >= minShownDuration
	case wb.shownAsTry[p.Fence], p.Cause == "failed" && wb.onlyPropagatesError(p):
		return e, false
	case p.Cause == "failed", p.Cause == "timed_out":
		wb.FailedAttempts++
	}
	if e.From.After(p.From) { // the time since its last step would read as the attempt's own
		e.Kind, e.From, e.Why = Moment, p.To, "after "+formatRounded(p.Took())
	}
	return e, true
}

// latestAtOrBefore returns the last of these sorted times that is not after end, or zero.
func latestAtOrBefore(times []time.Time, end time.Time) time.Time {
	i, _ := slices.BinarySearchFunc(times, end.Add(time.Nanosecond), time.Time.Compare)
	if i == 0 {
		return time.Time{}
	}
	return times[i-1]
}

// onlyPropagatesError reports whether an attempt has only ended the task with the error of a step or a child task, whose entry has it.
func (wb *workflowBuilder) onlyPropagatesError(p Part) bool {
	if end := wb.task.GetFinishTime(); end == nil || !end.AsTime().Equal(p.To) || wb.lastError == "" || wb.task.GetFailures() > 1 {
		return false
	}
	headline, _, _ := strings.Cut(strings.TrimSpace(wb.lastError), "\n")
	return strings.Contains(p.Text, headline)
}

// entryForDroppedStep returns the entry for a step or a signal of which only an event is left.
func (wb *workflowBuilder) entryForDroppedStep(p Part) (e Entry, shown bool) {
	e = Entry{Part: p}
	if isMarker(taskraftv1.StepKind_STEP_RUN, p.Name) {
		return e, false
	}
	if len(wb.task.GetSteps()) == 0 && wb.task.GetGeneration() <= 1 { // the record is removed, or has dropped them all
		return e, true
	}
	if p.Cause != eventStepRecorded || !p.From.Before(wb.retriedAt) || latestAtOrBefore(wb.recordedAt, p.From).Equal(p.From) {
		return e, false
	}
	if _, published := wb.valueIndex[p.Name]; published { // its events look like those of steps
		return e, false
	}
	e.Why = "before the retry, which has dropped it"
	return e, true
}
