package tasklife

import (
	"cmp"
	"slices"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// recordedTry identifies a try in both the record and the events.
type recordedTry struct {
	step string
	at   int64
}

// attemptStep identifies the tries of a step in one attempt.
type attemptStep struct {
	step  string
	fence uint64
}

// failedAttempt is an attempt that failed or timed out in a step which has recorded nothing of that.
type failedAttempt struct {
	Part
	step      string
	stepStart time.Time // zero if it is not known
}

// tryEvents is what only events tell about the tries of steps.
type tryEvents struct {
	tryStart     map[recordedTry]time.Time
	failedInStep []failedAttempt // those that have no entry yet, in order
	shownAsTry   map[uint64]bool // the fences of all of them
	backoffFrom  map[int64]bool  // their ends
	tries        []trySpan
}

// trySpan is the time that a try has taken.
type trySpan struct {
	from, to time.Time
	fence    uint64
	reported bool // an event has its start
}

// readTries finds the starts of tries, and the attempts that have ended in one.
func (h *history) readTries(events []*taskraftv1.Event) {
	h.tryStart, h.shownAsTry = make(map[recordedTry]time.Time), make(map[uint64]bool)
	endings := make(map[uint64]*taskraftv1.Event)
	for _, e := range events {
		switch {
		case e.GetStep() != "":
			endings[e.GetFence()] = e
		case e.GetStepElapsed() != nil:
			h.tryStart[recordedTry{e.GetDetail(), e.GetTime().AsTime().UnixNano()}] = startOfStep(e)
		}
	}
	if len(endings) == 0 {
		return
	}
	h.backoffFrom = make(map[int64]bool)
	recorded := make(map[attemptStep]bool) // such as a step that has returned after its attempt's timeout
	for _, s := range h.task.GetSteps() {
		if s.GetKind() == taskraftv1.StepKind_STEP_RUN || s.GetKind() == taskraftv1.StepKind_STEP_FAILURE {
			recorded[attemptStep{s.GetName(), s.GetFence()}] = true
		}
	}
	for _, p := range h.Life.Parts {
		e := endings[p.Fence]
		if e != nil && p.Kind == Run && p.Cause == e.GetCause() && !recorded[attemptStep{e.GetStep(), p.Fence}] {
			h.failedInStep = append(h.failedInStep, failedAttempt{Part: p, step: e.GetStep(), stepStart: startOfStep(e)})
			h.shownAsTry[p.Fence] = true
			h.backoffFrom[p.To.UnixNano()] = true
		}
	}
}

// startOfStep returns when the step of an event was called, or zero.
func startOfStep(e *taskraftv1.Event) time.Time {
	if e.GetStepElapsed() == nil {
		return time.Time{}
	}
	return e.GetTime().AsTime().Add(-e.GetStepElapsed().AsDuration())
}

// placeTry sets the start of a try. Without a reported one, it begins with its attempt or after the entry before it.
func (h *history) placeTry(try *Entry, reported time.Time) {
	try.From = cmp.Or(reported, h.latest)
	if start := h.attemptStart[try.Fence]; start.After(try.From) {
		try.From = start
	}
	if try.From.After(try.To) {
		try.From = try.To
	}
	h.tries = append(h.tries, trySpan{from: try.From, to: try.To, fence: try.Fence, reported: !reported.IsZero()})
}

// addFailedAttempts adds the attempts before a fence that have ended in a step, as failed tries of that step.
func (h *history) addFailedAttempts(before uint64) {
	for len(h.failedInStep) > 0 && h.failedInStep[0].Fence < before {
		a := h.failedInStep[0]
		h.failedInStep = h.failedInStep[1:]
		if a.From.Before(h.restarted) { // the history before a restart is gone
			continue
		}
		try := Entry{Part: a.Part, State: a.Outcome()}
		try.Name, try.Why = a.step, onlyIf(a.Cause == "timed_out", "its attempt ran for "+rounded(a.Took()))
		h.placeTry(&try, a.stepStart)
		h.FailedAttempts++
		if a.From.Before(h.retried) { // the steps before it may have run again since
			try.What = whatStep
			h.Entries = append(h.Entries, try)
			continue
		}
		h.putTry(try)
	}
}

// addTimeOutsideSteps adds the noticeable time for which an attempt ran no step before it began one.
func (h *history) addTimeOutsideSteps() {
	slices.SortFunc(h.tries, func(a, b trySpan) int { return a.from.Compare(b.from) })
	var busyUntil time.Time
	for _, try := range h.tries {
		start, known := h.attemptStart[try.fence]
		from := slices.MaxFunc([]time.Time{start, busyUntil, lastUntil(h.workedAt, try.from)}, time.Time.Compare)
		if known && try.reported && try.from.Sub(from) >= noticeable && !from.Before(h.retried) {
			h.Entries = append(h.Entries, Entry{Part: Part{Kind: Run, From: from, To: try.from, What: whatOutside, Cause: "completed", Fence: try.fence}})
		}
		if try.to.After(busyUntil) {
			busyUntil = try.to
		}
	}
}

// rounded returns a duration with few digits.
func rounded(d time.Duration) string {
	switch {
	case d >= time.Minute:
		return d.Round(time.Second).String()
	case d >= time.Second:
		return d.Round(10 * time.Millisecond).String()
	}
	return d.Round(time.Millisecond).String()
}
