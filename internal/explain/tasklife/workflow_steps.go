package tasklife

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// The What of the entries that come from a task's history.
const (
	whatStep    = "step"
	whatChild   = "child task"
	whatSleep   = "sleep"
	whatSignal  = "signal"
	whatPublish = "published"
	whatOutside = "ran outside steps"
)

// history turns a task's steps and waits into entries.
type history struct {
	Workflow
	tryEvents
	task         *taskraftv1.Task
	errorsHidden bool // as in Facts

	attemptStart         map[uint64]time.Time // by fence
	recordedAt, workedAt []time.Time          // when all steps were recorded, and those of attempts; in order
	senders              map[int64]string     // of signals by their times, as events have them
	steps                map[string]int       // positions in Entries, by name
	requests             map[request]int      // the same for signals
	values               map[string]int       // positions in Values
	backedOff            map[string]uint32    // how many backoffs of a step have ended
	latest               time.Time            // of the steps so far
	lastWork             int                  // the position in the history of the last entry that is no signal
	lastError            string               // of a try or a child task
	restarted, retried   time.Time            // the last time; zero: never
}

func newHistory(t *taskraftv1.Task, l *Life) *history {
	h := &history{
		Workflow: Workflow{Life: l}, task: t, latest: l.From,
		attemptStart: make(map[uint64]time.Time),
		senders:      make(map[int64]string), steps: make(map[string]int), requests: make(map[request]int), values: make(map[string]int), backedOff: make(map[string]uint32),
	}
	h.Entries = make([]Entry, 0, len(t.GetSteps())+len(t.GetWaits()))
	for i := range l.Parts {
		switch p := &l.Parts[i]; {
		case p.Kind == Run && p.Why != resumed:
			h.attemptStart[p.Fence] = p.From
		case p.Cause == signalSent:
			h.senders[p.From.UnixNano()] = p.By
		case p.What == retriedManually:
			h.retried = p.From
		}
	}
	for _, s := range t.GetSteps() {
		h.recordedAt = append(h.recordedAt, s.GetTime().AsTime())
		if s.GetFence() != 0 {
			h.workedAt = append(h.workedAt, s.GetTime().AsTime())
		}
	}
	slices.SortFunc(h.recordedAt, time.Time.Compare)
	slices.SortFunc(h.workedAt, time.Time.Compare)
	return h
}

// markerName matches the steps and sleeps that the SDKs record for their own purposes.
var markerName = regexp.MustCompile(` \((?:started|after cancelling|checking waits)(?: \d+)?\)$`)

func isMarker(kind taskraftv1.StepKind, name string) bool {
	own := kind == taskraftv1.StepKind_STEP_RUN || kind == taskraftv1.StepKind_STEP_SLEEP
	return own && strings.HasSuffix(name, ")") && markerName.MatchString(name)
}

// addStep adds the step at a position of the history.
func (h *history) addStep(position int, s *taskraftv1.Step) {
	at := s.GetTime().AsTime()
	e := Entry{Part: Part{From: at, To: at, Name: s.GetName(), Text: s.GetError(), Fence: s.GetFence()}, Step: s, Position: position}
	if s.GetSince() != nil {
		e.From = s.GetSince().AsTime()
	}
	if isMarker(s.GetKind(), s.GetName()) {
		return
	}
	if s.GetKind() != taskraftv1.StepKind_STEP_RESTART {
		h.addFailedAttempts(s.GetFence())
	}
	if !IsSignal(s.GetKind()) && s.GetKind() != taskraftv1.StepKind_STEP_ANSWER {
		h.lastWork = position
	}
	switch s.GetKind() {
	case taskraftv1.StepKind_STEP_RUN, taskraftv1.StepKind_STEP_FAILURE:
		h.addTry(e)
	case taskraftv1.StepKind_STEP_BACKOFF:
		h.backedOff[e.Name] = s.GetIndex() + 1
	case taskraftv1.StepKind_STEP_CALL:
		h.addChild(e)
	case taskraftv1.StepKind_STEP_SLEEP:
		e.Kind, e.What, e.Redo = Wait, whatSleep, true
		h.Entries = append(h.Entries, e)
	case taskraftv1.StepKind_STEP_SIGNAL, taskraftv1.StepKind_STEP_REPEATED_SIGNAL:
		h.addSignal(e)
	case taskraftv1.StepKind_STEP_ANSWER:
		h.addAnswer(e)
	case taskraftv1.StepKind_STEP_VALUE:
		h.addValue(e)
	case taskraftv1.StepKind_STEP_RESTART:
		e.What, e.Why = "restarted with a new input", "the history before it was dropped"
		h.restarted = at
		h.Entries = append(h.Entries, e)
	}
	if at.After(h.latest) {
		h.latest = at
	}
}

// addTry adds a recorded try. A record has only its end.
func (h *history) addTry(e Entry) {
	h.placeTry(&e, h.tryStart[recordedTry{e.Name, e.To.UnixNano()}])
	e.Kind, e.Cause, e.Redo = Run, "completed", true
	if e.Step.GetKind() == taskraftv1.StepKind_STEP_FAILURE {
		e.Cause, e.State, e.Bad = "failed", "failed", true
		h.lastError = e.Text
		h.FailedTries++
	}
	h.putTry(e)
}

// putTry makes a try the entry of its step, or puts it below that with the earlier ones.
func (h *history) putTry(try Entry) {
	i, known := h.steps[try.Name]
	if !known {
		try.What = whatStep
		h.steps[try.Name] = len(h.Entries)
		h.Entries = append(h.Entries, try)
		h.Steps++
		return
	}
	step := &h.Entries[i]
	tries := step.Below
	if len(tries) == 0 {
		tries = append(tries, asTry(*step, 1))
	}
	tries = append(tries, asTry(try, len(tries)+1))
	try.What, try.From, try.Redo = whatStep, step.From, try.Redo || step.Redo
	*step = try
	step.Text, step.Below = "", tries
}

// asTry returns the entry of a try below its step, which has the result.
func asTry(e Entry, number int) Entry {
	e.What, e.Name, e.Redo, e.Step = fmt.Sprint("try ", number), "", false, nil
	e.State = cmp.Or(e.State, "succeeded")
	return e
}

func (h *history) addChild(e Entry) {
	e.Kind, e.What, e.Task, e.Redo = Run, whatChild, e.Step.GetTask(), true
	// The error of a call begins with the child's state. Any other error is for old workers, and says that the result is omitted.
	state, message, _ := strings.Cut(e.Text, ": ")
	switch {
	case h.errorsHidden:
		e.Kind, e.State = Wait, "finished"
	case state == taskraftv1.TaskState_CANCELLED.String():
		e.Cause, e.State, e.Text, e.Bad = "cancelled", "cancelled", message, true
	case state == taskraftv1.TaskState_DEAD.String():
		e.Cause, e.State, e.Text, e.Bad = "failed", "failed", message, true
	case e.Step.GetOmitted():
		e.Cause, e.Text, e.Why = "completed", "", "see that task for its result"
	case e.Text != "":
		e.Cause, e.State, e.Bad = "failed", "failed", true
	default:
		e.Cause = "completed"
	}
	if e.Bad {
		h.lastError = e.Text
	}
	h.Entries = append(h.Entries, e)
	h.Children++
}

func (h *history) addValue(e Entry) {
	e.What, e.From = whatPublish, e.To
	if version := e.Step.GetIndex(); version > 1 {
		e.Why = fmt.Sprint("version ", version)
	}
	h.Entries = append(h.Entries, e)
	if i, known := h.values[e.Name]; known {
		h.Values[i] = e
		return
	}
	h.values[e.Name] = len(h.Values)
	h.Values = append(h.Values, e)
}

// addOpen adds the waits that have not ended, and the running steps.
func (h *history) addOpen() {
	for _, w := range waitsOf(h.task) {
		e := Entry{Part: Part{Kind: Wait, From: w.GetSince().AsTime(), To: h.Life.To, Name: w.GetName(), Task: w.GetTask()}, State: "unfinished", Redo: w.GetTask() != 0}
		if h.Life.Live {
			e.Open, e.State, e.Until = true, "waiting", timeOf(w.GetUntil())
		}
		switch w.GetKind() {
		case taskraftv1.StepKind_STEP_BACKOFF:
			h.backOff(e)
			continue
		case taskraftv1.StepKind_STEP_CALL:
			e.What = whatChild
			h.Children++
		case taskraftv1.StepKind_STEP_SLEEP:
			e.What = whatSleep
		default:
			e.What = whatSignal
		}
		if !isMarker(w.GetKind(), e.Name) {
			h.Entries = append(h.Entries, e)
		}
	}
	attempt := h.task.GetAttempt()
	for _, s := range h.task.GetRunningSteps() {
		try := Entry{State: "running", Part: Part{
			Kind: Run, From: s.GetStartTime().AsTime(), To: h.Life.To, Open: true, Name: s.GetName(), Worker: attempt.GetWorkerId(), Fence: attempt.GetFence(),
		}}
		if i, known := h.steps[try.Name]; !known || h.Entries[i].Cause != "completed" { // else the record is newer than the report
			h.putTry(try)
			h.tries = append(h.tries, trySpan{from: try.From, to: try.To})
		}
	}
}

// waitsOf returns a task's open waits. An older master reports only the first.
func waitsOf(t *taskraftv1.Task) []*taskraftv1.StepWait {
	if len(t.GetWaits()) == 0 && t.GetParkedFor() != nil {
		return []*taskraftv1.StepWait{t.GetParkedFor()}
	}
	return t.GetWaits()
}

// backOff notes that a step waits for its next try.
func (h *history) backOff(wait Entry) {
	i, known := h.steps[wait.Name]
	if !known || !wait.Open {
		return
	}
	step := &h.Entries[i]
	if len(step.Below) == 0 {
		step.Below = []Entry{asTry(*step, 1)}
	}
	step.To, step.Until, step.Open = wait.To, wait.Until, true
	step.State, step.Text = "retrying", ""
}

// finishSteps completes the entries of steps, once all of their tries are known.
func (h *history) finishSteps() {
	for _, i := range h.steps {
		step := &h.Entries[i]
		if step.Bad && !step.Open && h.isRetried(step.Step) {
			step.State, step.Open, step.To = "retrying", true, h.Life.To
		}
		if step.Bad {
			step.Step = nil // its result is the SDK's own note
		}
		if n := len(step.Below); n > 1 && !step.Open {
			step.Why = fmt.Sprintf("after %d tries", n)
		}
	}
}

// isRetried reports whether a failed try without an open backoff is known not to be its step's last one.
func (h *history) isRetried(try *taskraftv1.Step) bool {
	if !h.Life.Live || h.task.GetParkedFor() != nil {
		return false
	}
	// The SDKs give the last try a result. A viewer that does not get the error does not get that either.
	notLast := try.GetError() != "" && len(try.GetResult()) == 0
	return h.backedOff[try.GetName()] > try.GetIndex() || (notLast && try.GetFence() == h.task.GetAttempt().GetFence())
}
