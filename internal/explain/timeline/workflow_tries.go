package timeline

import (
	"cmp"
	"slices"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// recordedTry identifies one try of a step, by the step's name and the time at which the try was
// recorded (as UnixNano). It matches a step in the task's history with its event.
type recordedTry struct {
	step string
	at   int64
}

// attemptStep identifies the tries of a step in one attempt.
type attemptStep struct {
	step  string
	fence uint64
}

// failedAttempt is an attempt that failed or timed out during a step, without recording a try of
// that step.
type failedAttempt struct {
	Part
	step      string
	stepStart time.Time // when the step was called; zero if unknown
}

// tryEvents holds what the event log knows about the tries of a workflow's steps. The task's own
// history lacks this information.
type tryEvents struct {
	tryStart              map[recordedTry]time.Time
	failedInStep          []failedAttempt // the attempts that failed during a step and are not yet in the timeline, in order
	failedInStepByFence   map[uint64]bool // has the fencing token of every attempt that failed during a step
	isFailedInStepEndTime map[int64]bool  // has the end time, as UnixNano, of every attempt that failed during a step
	tries                 []trySpan
}

// trySpan is the period of one try.
type trySpan struct {
	from, to     time.Time
	fence        uint64
	startIsExact bool // from is taken from an event, and is not an estimate
}

// readTries extracts two things from the events: when each try of a step started, and which
// attempts of the task failed or timed out in the middle of a step.
func (wb *workflowBuilder) readTries(events []*taskraftv1.Event) {
	wb.tryStart = make(map[recordedTry]time.Time)
	wb.failedInStepByFence = make(map[uint64]bool)
	endings := make(map[uint64]*taskraftv1.Event)
	for _, e := range events {
		switch {
		case e.GetStep() != "":
			endings[e.GetFence()] = e
		case e.GetStepElapsed() != nil:
			wb.tryStart[recordedTry{e.GetDetail(), e.GetTime().AsTime().UnixNano()}] = stepStartTime(e)
		}
	}
	if len(endings) == 0 {
		return
	}
	wb.isFailedInStepEndTime = make(map[int64]bool)
	recorded := make(map[attemptStep]bool) // includes steps that returned after their attempt's timeout
	for _, s := range wb.task.GetSteps() {
		if s.GetKind() == taskraftv1.StepKind_STEP_RUN || s.GetKind() == taskraftv1.StepKind_STEP_FAILURE {
			recorded[attemptStep{s.GetName(), s.GetFence()}] = true
		}
	}
	for _, p := range wb.Life.Parts {
		e := endings[p.Fence]
		if e != nil && p.Kind == Run && p.Cause == e.GetCause() && !recorded[attemptStep{e.GetStep(), p.Fence}] {
			wb.failedInStep = append(wb.failedInStep, failedAttempt{Part: p, step: e.GetStep(), stepStart: stepStartTime(e)})
			wb.failedInStepByFence[p.Fence] = true
			wb.isFailedInStepEndTime[p.To.UnixNano()] = true
		}
	}
}

// stepStartTime returns when the step of an event was called, or zero if that is unknown.
func stepStartTime(e *taskraftv1.Event) time.Time {
	if e.GetStepElapsed() == nil {
		return time.Time{}
	}
	return e.GetTime().AsTime().Add(-e.GetStepElapsed().AsDuration())
}

// setTryStart sets the start time of one try of a step. reported is the start according to the
// try's event, or zero if there is none. In that case the estimate is the start of the attempt that
// ran the try, or the time of the previous step, whichever is later.
func (wb *workflowBuilder) setTryStart(try *Entry, reported time.Time) {
	try.From = cmp.Or(reported, wb.latestStepTime)
	if start := wb.attemptStart[try.Fence]; start.After(try.From) {
		try.From = start
	}
	if try.From.After(try.To) {
		try.From = try.To
	}
	wb.tries = append(wb.tries, trySpan{from: try.From, to: try.To, fence: try.Fence, startIsExact: !reported.IsZero()})
}

// addFailedAttempts adds the attempts that failed during a step, each as a failed try of that step.
// It adds only the attempts whose fencing token is less than the argument before.
func (wb *workflowBuilder) addFailedAttempts(before uint64) {
	for len(wb.failedInStep) > 0 && wb.failedInStep[0].Fence < before {
		a := wb.failedInStep[0]
		wb.failedInStep = wb.failedInStep[1:]
		// Skip an attempt from before the workflow restarted with a new input, because the restart
		// dropped that history.
		if a.From.Before(wb.restartedAt) {
			continue
		}
		try := Entry{Part: a.Part, State: a.Outcome()}
		try.Name, try.Why = a.step, onlyIf(a.Cause == "timed_out", "its attempt ran for "+formatRounded(a.Took()))
		wb.setTryStart(&try, a.stepStart)
		wb.FailedAttempts++
		// An attempt from before a manual retry gets a line of its own. It is not grouped with the
		// step's tries, because the retry may have rerun the earlier steps.
		if a.From.Before(wb.retriedAt) {
			try.What = stepTitle
			wb.Entries = append(wb.Entries, try)
			continue
		}
		wb.attachTry(try)
	}
}

// addTimeOutsideSteps adds the periods that a running attempt spent outside any step, just before
// it started one. It omits periods that are shorter than minShownDuration.
func (wb *workflowBuilder) addTimeOutsideSteps() {
	slices.SortFunc(wb.tries, func(a, b trySpan) int { return a.from.Compare(b.from) })
	var busyUntil time.Time
	for _, try := range wb.tries {
		start, known := wb.attemptStart[try.fence]
		from := slices.MaxFunc([]time.Time{start, busyUntil, latestAtOrBefore(wb.attemptStepTimes, try.from)}, time.Time.Compare)
		if known && try.startIsExact && try.from.Sub(from) >= minShownDuration && !from.Before(wb.retriedAt) {
			wb.Entries = append(wb.Entries, Entry{Kind: Run, From: from, To: try.from, What: outsideStepsTitle, Cause: "completed", Fence: try.fence})
		}
		if try.to.After(busyUntil) {
			busyUntil = try.to
		}
	}
}

// formatRounded formats a duration with few significant digits.
func formatRounded(d time.Duration) string {
	switch {
	case d >= time.Minute:
		return d.Round(time.Second).String()
	case d >= time.Second:
		return d.Round(10 * time.Millisecond).String()
	}
	return d.Round(time.Millisecond).String()
}
