package timeline

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// minShownDuration is how long a workflow must wait for a worker, or run outside its steps, before
// its timeline shows that period.
const minShownDuration = time.Second

// Entry is one line of a workflow's timeline. It is a step, a wait, a signal, or something else
// that happened to the task, such as its submit or a failed attempt. If it stands for work, its
// Kind is Run, and its Cause is "completed" once that work has succeeded.
type Entry struct {
	Part
	State string // generated status text, such as "failed" or "waiting"; empty if none is needed
	// Below holds the entries that are nested under this one: the tries of a step, the handler's
	// reply to a signal, or the failed and unfinished examples under a summary.
	Below []Entry

	Step *taskraftv1.Step // the step that holds the entry's value, or nil
	// Position is the index of Step in Task.steps. For a summary of several entries, it is the
	// index in Workflow.Entries of the first entry that the summary replaces.
	Position int
	// Redo means that a user can retry the workflow from this entry, by passing Name as the step to
	// start from.
	Redo bool
}

// Workflow is the timeline of a task that has steps. A workflow starts a new attempt after every
// suspension, so most of its attempts are of no interest. The timeline shows only those that went
// wrong, and does not show attempt numbers.
type Workflow struct {
	// Life is the task's ordinary timeline of attempts and waits. It omits the steps whose events
	// are no longer retained.
	Life    *Life
	Entries []Entry // sorted by start time
	Values  []Entry // the latest version of each value that the workflow has published, sorted by name

	Steps, Children, FailedTries, FailedAttempts int
}

// IsWorkflow reports whether a task has used steps, waits or signals.
func IsWorkflow(t *taskraftv1.Task) bool {
	return len(t.GetSteps())+len(t.GetWaits())+len(t.GetRunningSteps()) > 0 || t.GetParkedFor() != nil ||
		slices.ContainsFunc(t.GetEnded(), func(a *taskraftv1.EndedAttempt) bool { return a.GetCause() == "parked" })
}

// BuildWorkflow returns the timeline of a workflow, or nil if the task is not a workflow. It takes
// the same arguments as [Build].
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
	wb.addUnfinishedEntries()
	wb.addTimeOutsideSteps()
	wb.finishSteps()
	wb.setSignalStates()
	wb.addNonStepEntries()
	slices.SortStableFunc(wb.Entries, func(a, b Entry) int { return a.From.Compare(b.From) })
	slices.SortFunc(wb.Values, func(a, b Entry) int { return strings.Compare(a.Name, b.Name) })
	return &wb.Workflow
}

// addNonStepEntries adds whatever the task's ordinary timeline shows and the steps do not explain.
// Instants that can trigger a step, such as the submit or a retry, are put first, because the step
// can have the same time.
func (wb *workflowBuilder) addNonStepEntries() {
	var first, rest []Entry
	for _, p := range wb.Life.Parts {
		e, shown := wb.entryForPart(p)
		switch {
		case !shown:
		case len(first) == 0:
			first = append(first, e)
		// Skip what happened before the workflow restarted with a new input, because the restart
		// dropped that history.
		case e.From.Before(wb.restartedAt):
		case e.Kind == Moment && e.Cause == "":
			first = append(first, e)
		default:
			rest = append(rest, e)
		}
	}
	wb.Entries = slices.Concat(first, wb.Entries, rest)
}

// entryForPart converts a part of the task's ordinary timeline to a line of the workflow's
// timeline, and reports whether that line should be shown.
func (wb *workflowBuilder) entryForPart(p Part) (e Entry, shown bool) {
	e = Entry{Part: p}
	switch p.Kind {
	case Moment:
		if p.Cause == eventStepRecorded || p.Cause == eventSignalled {
			return wb.entryForDroppedStep(p)
		}
		return e, true
	case Wait:
		// An attempt recorded a step during this supposed wait. The task did not really wait: the
		// EventReader has dropped the events of those attempts.
		if latestAtOrBefore(wb.attemptStepTimes, p.To).After(p.From) {
			return e, false
		}
		// This wait follows an attempt that is shown as a failed try of a step. Hide it, just as
		// the backoff between a step's tries is hidden.
		if p.What == "waited "+nextAttemptTitle && !p.Bad && wb.isFailedInStepEndTime[p.From.UnixNano()] {
			return e, false
		}
		if p.Suspended {
			return e, p.Bad || (p.Open && len(wb.task.GetWaits()) == 0)
		}
		return e, p.Open || p.Bad || p.Why != "" || (p.What != "waited "+nextAttemptTitle && p.Took() >= minShownDuration)
	case Run:
		return wb.attemptEntry(p)
	}
	return e, false
}

// attemptEntry returns the timeline line for what an attempt did after its last step, and reports
// whether that line should be shown.
func (wb *workflowBuilder) attemptEntry(p Part) (e Entry, shown bool) {
	e = Entry{Part: p, State: p.Outcome()}
	e.What = "attempt"
	if last := latestAtOrBefore(wb.stepTimes, p.To); last.After(p.From) {
		e.From = last
	}
	switch {
	case p.Open:
		e.What, e.Why = "handler", ""
		return e, len(wb.task.GetRunningSteps()) == 0
	case p.Cause == "parked", p.Cause == "completed", p.Cause == "":
		e.What = outsideStepsTitle
		e.State = ""
		e.Cause = "completed"
		stepsKnown := len(wb.stepTimes) > 0 && !p.From.Before(wb.retriedAt)
		return e, stepsKnown && e.Took() >= minShownDuration
	case wb.failedInStepByFence[p.Fence], p.Cause == "failed" && wb.onlyPropagatesError(p):
		return e, false
	case p.Cause == "failed", p.Cause == "timed_out":
		wb.FailedAttempts++
	}
	// The entry covers only the time since the last step, which a reader would mistake for the
	// attempt's duration. Show an instant instead, and state the full duration in its text.
	if e.From.After(p.From) {
		e.Kind, e.From, e.Why = Moment, p.To, "after "+formatRounded(p.Took())
	}
	return e, true
}

// latestAtOrBefore returns the last of the sorted times that is not after end, or zero if there is
// none.
func latestAtOrBefore(times []time.Time, end time.Time) time.Time {
	i, _ := slices.BinarySearchFunc(times, end.Add(time.Nanosecond), time.Time.Compare)
	if i == 0 {
		return time.Time{}
	}
	return times[i-1]
}

// onlyPropagatesError reports whether an attempt merely finished the task with the error of a step
// or child task, whose own entry already shows that error.
func (wb *workflowBuilder) onlyPropagatesError(p Part) bool {
	if end := wb.task.GetFinishTime(); end == nil || !end.AsTime().Equal(p.To) || wb.lastError == "" || wb.task.GetFailures() > 1 {
		return false
	}
	headline, _, _ := strings.Cut(strings.TrimSpace(wb.lastError), "\n")
	return strings.Contains(p.Text, headline)
}

// entryForDroppedStep returns the timeline line for the event of a step or signal. The line is
// shown only if the task no longer stores that step or signal.
func (wb *workflowBuilder) entryForDroppedStep(p Part) (e Entry, shown bool) {
	e = Entry{Part: p}
	if isBookkeepingStep(taskraftv1.StepKind_STEP_RUN, p.Name) {
		return e, false
	}
	// Only the events still show the steps, because the task has been removed or has dropped all of
	// them.
	if len(wb.task.GetSteps()) == 0 && wb.task.GetGeneration() <= 1 {
		return e, true
	}
	if p.Cause != eventStepRecorded || !p.From.Before(wb.retriedAt) || latestAtOrBefore(wb.stepTimes, p.From).Equal(p.From) {
		return e, false
	}
	// A value that the workflow publishes has an event like that of a step, but it is not a dropped
	// step.
	if _, published := wb.valueIndex[p.Name]; published {
		return e, false
	}
	e.Why = "before the retry, which has dropped it"
	return e, true
}
