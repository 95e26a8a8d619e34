package timeline

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// minShownDuration is how long a workflow must wait for a worker, or run outside steps, for that
// time to get an entry.
const minShownDuration = time.Second

// Entry is one line of a workflow's timeline: a step, a wait, a signal, or a part of the Life that
// none of these explain. Its Kind is Run if it stands for work, and its Cause is "completed" if
// that work has succeeded.
type Entry struct {
	Part
	State string  // generated text; empty if What suffices
	Below []Entry // the tries of a step, the answer to a signal, or the notable entries of a Fold

	Step *taskraftv1.Step // the step that holds the entry's value, or nil
	// Position is the index of Step in Task.steps. For a Fold, it is the index of the first hidden
	// entry in Workflow.Entries.
	Position int
	Redo     bool // a manual retry can start from this entry's Name
}

// Workflow is the timeline of a task that has steps. Every suspension finishes an attempt, so the
// timeline does not number attempts, and shows only those that went wrong.
type Workflow struct {
	Life    *Life   // omits the steps that appear only in the record
	Entries []Entry // sorted by start time
	Values  []Entry // the current value of each published name, sorted by name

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

// addNonStepEntries adds the parts of the Life that the steps do not explain. Parts that can trigger a
// step, such as the submit or a retry, are put first, because the step can have the same time.
func (wb *workflowBuilder) addNonStepEntries() {
	var first, rest []Entry
	for _, p := range wb.Life.Parts {
		e, shown := wb.entryForPart(p)
		switch {
		case !shown:
		case len(first) == 0:
			first = append(first, e)
		case e.From.Before(wb.restartedAt): // a restart drops the history before it
		case e.Kind == Moment && e.Cause == "":
			first = append(first, e)
		default:
			rest = append(rest, e)
		}
	}
	wb.Entries = slices.Concat(first, wb.Entries, rest)
}

// entryForPart returns the entry for a part of the Life, and reports whether the entry should be
// shown.
func (wb *workflowBuilder) entryForPart(p Part) (e Entry, shown bool) {
	e = Entry{Part: p}
	switch p.Kind {
	case Moment:
		if p.Cause == eventStepRecorded || p.Cause == eventSignalled {
			return wb.entryForDroppedStep(p)
		}
		return e, true
	case Wait:
		if latestAtOrBefore(wb.attemptStepTimes, p.To).After(p.From) { // the EventReader has dropped the events of attempts within this wait
			return e, false
		}
		if p.What == "waited "+nextAttemptTitle && !p.Bad && wb.isFailedInStepEndTime[p.From.UnixNano()] { // hidden, like the backoff of a step's retry policy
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

// attemptEntry returns the entry for what an attempt did after its last step.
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
	if e.From.After(p.From) { // the time since the last step would be mistaken for the attempt's duration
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

// entryForDroppedStep returns the entry for the event of a step or signal. The entry is shown only
// if the record no longer has that step or signal.
func (wb *workflowBuilder) entryForDroppedStep(p Part) (e Entry, shown bool) {
	e = Entry{Part: p}
	if isBookkeepingStep(taskraftv1.StepKind_STEP_RUN, p.Name) {
		return e, false
	}
	if len(wb.task.GetSteps()) == 0 && wb.task.GetGeneration() <= 1 { // the record was removed, or has dropped all steps
		return e, true
	}
	if p.Cause != eventStepRecorded || !p.From.Before(wb.retriedAt) || latestAtOrBefore(wb.stepTimes, p.From).Equal(p.From) {
		return e, false
	}
	if _, published := wb.valueIndex[p.Name]; published { // the events of published values look like those of steps
		return e, false
	}
	e.Why = "before the retry, which has dropped it"
	return e, true
}
