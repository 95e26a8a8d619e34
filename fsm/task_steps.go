package fsm

import (
	"bytes"
	"iter"
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// A task's handler may record steps: whatever dies, the next attempt does not do them again, but
// gets what they returned. What a handler waits for (task_waits.go) becomes a step as well when it
// arrives, so that the next attempt finds it.

// StepKind is what a step was.
type StepKind uint8

// The kinds of steps. Their numbers are in the log: append, never reuse.
const (
	StepRun     StepKind = iota + 1 // something that an attempt did
	StepSleep                       // a time that has passed
	StepSignal                      // what somebody has sent
	StepCall                        // another task
	StepFailure                     // level 4: a failed try of the StepRun of that name
	StepBackoff                     // level 4: the time that has passed after that try
	_                               // the API's number for repeated signals
	StepRestart                     // level 4: the input with which the handler has begun anew
)

const lastStepKind = StepRestart

// ErrorNotInTime is the error of a signal that a task did not want to wait for any longer.
const ErrorNotInTime = "not in time"

// StepKey identifies a step of a task, and the wait for it.
type StepKey struct {
	Kind  StepKind
	Index uint32 // counts the signals, or the failed tries, of one name
	Name  string
}

// Step is what has been done, once and for all.
type Step struct {
	StepKey
	Result      []byte // nil once the task has succeeded; see endSteps
	ContentType string
	Error       string // of a signal that did not come in time, and of a call or a try that failed
	At          int64
	Fence       uint64 // of the attempt that recorded it; 0: it has arrived from outside
	Task        uint64 // that was called

	// From level 4 on.
	LastFence uint64 // when it arrived: only attempts with a greater fence have seen it
	Ends      *Wait  // nil: nothing waited for it; of a step that ran beside a failure: when it began
	Sender    string // of a signal: the name of the token
	RequestID string // of a signal; of a restart: the receipts of the signals that earlier rounds received
	Omitted   bool   // the call's result or error is in the called task's record only

	Unreceived bool   // level 5: the task has succeeded without this signal
	Blob       string // level 5: instead of Result. For a call, which is then Omitted, the called task owns it
}

func (s *Step) size() int {
	return len(s.Name) + len(s.Result) + len(s.Blob) + len(s.ContentType) + len(s.Error) + len(s.Sender) + len(s.RequestID)
}

// Steps are the steps and the open waits of one task. Like the task they are frozen.
type Steps struct {
	Done   []Step  // in the order in which they were recorded
	Waits  []*Wait // for times and signals, oldest first
	Calls  []*Wait // for called tasks, by their ids
	Parked bool    // the task is Scheduled until a wait ends
	WakeAt int64   // the parked task wakes at this time, even if no further wait ends; 0: it does not
	Round  uint32  // how often steps were dropped so that they are done again

	handler  keptHandler
	kept     []uint64 // called tasks that a step of Done still needs
	marks    []byte   // of Done: each new step is searched for, and comparing all names would be most of its cost
	signals  int      // in Done, with their timeouts
	bytes    int
	hash     base.Hash // of Done: no other change of the task hashes it anew
	openHash base.Hash // of Waits and Calls

	blobs      []string // that steps own
	blobBytes  int64
	namesBlobs bool // also those of called tasks
}

var noSteps Steps

// Steps returns what t has recorded, and what it waits for. The caller must not change it.
func (t *Task) Steps() *Steps {
	if t.Extras == nil || t.Extras.Steps == nil {
		return &noSteps
	}
	return t.Extras.Steps
}

// Size is how many bytes the steps and waits take.
func (s *Steps) Size() int { return s.bytes }

// Len is how many steps and waits there are.
func (s *Steps) Len() int { return len(s.Done) + len(s.Waits) + len(s.Calls) }

// AsSeen yields the steps in the order in which handlers got to see them. What arrives while an
// attempt runs comes after all that this attempt records, so that a replay decides a race as the
// attempt did. With a fence, it begins where the history of that attempt ended.
func (s *Steps) AsSeen(since uint64) iter.Seq[*Step] {
	done := s.unseenBy(since)
	return func(yield func(*Step) bool) {
		next := 0 // the arrivals before it have been yielded
		arrivals := func(end int, seenBy uint64) bool {
			for ; next < end && (done[next].Fence != 0 || done[next].LastFence < seenBy); next++ {
				if done[next].Fence == 0 && !yield(&done[next]) {
					return false
				}
			}
			return true
		}
		for i := range done {
			if d := &done[i]; d.Fence != 0 && (!arrivals(i, d.Fence) || !yield(d)) {
				return
			}
		}
		arrivals(len(done), ^uint64(0))
	}
}

// Input returns the payload that t's handler gets: that of its last restart, if it had one.
func (t *Task) Input() (payload []byte, contentType string) {
	if done := t.Steps().Done; t.HasRestarted() {
		return done[0].Result, done[0].ContentType
	}
	return t.Payload, t.ContentType
}

// setInput gives t, a copy that is not parked, the input that a retry has set as its payload.
func (t *Task) setInput(c *fsmpb.Change) {
	if s := t.Steps(); t.HasRestarted() {
		done := slices.Clone(s.Done)
		done[0].Result, done[0].Blob, done[0].ContentType = c.Payload, c.PayloadBlob, firstSet(c.ContentType, nil, t.ContentType)
		t.rewrite(done, slices.Collect(s.Open()))
	}
}

// HasRestarted reports whether t's input is that of a restart.
func (t *Task) HasRestarted() bool {
	done := t.Steps().Done
	return len(done) > 0 && done[0].Kind == StepRestart
}

// find returns a step, nil if there is none.
func (s *Steps) find(key StepKey) *Step {
	want := key.mark()
	for i := 0; ; i++ {
		skipped := bytes.IndexByte(s.marks[i:], want)
		if skipped < 0 {
			return nil
		}
		if i += skipped; s.Done[i].StepKey == key {
			return &s.Done[i]
		}
	}
}

// mark is a byte of the key's hash.
func (k StepKey) mark() byte { return byte(base.Hash(k.Kind).Word(uint64(k.Index)).Text(k.Name)) }

// editSteps gives t, a copy, steps of its own to change.
func (t *Task) editSteps() *Steps {
	s := *t.Steps()
	t.editExtras().Steps = &s
	return &s
}

// add records a step. It writes behind what earlier copies of s can see: only the newest copy of a
// task is ever changed.
func (s *Steps) add(step Step) {
	s.Done, s.marks = append(s.Done, step), append(s.marks, step.mark())
	s.bytes += step.size()
	s.signals += int(base.Bit(step.Kind == StepSignal))
	s.hash = s.hash.Word(uint64(step.Kind)).Text(step.Name).Bytes(step.Result).Text(step.ContentType).
		Text(step.Error).Word(uint64(step.At)).Word(step.Fence).Word(step.Task)
	if step.LastFence != 0 || step.Index != 0 || step.Sender != "" || step.RequestID != "" {
		s.hash = s.hash.Word(step.LastFence).Word(uint64(step.Index) | base.Bit(step.Omitted)<<32).Text(step.Sender).Text(step.RequestID)
	}
	if step.Blob != "" {
		s.hash, s.namesBlobs = s.hash.Text(step.Blob), true
		if !step.Omitted {
			s.blobs, s.blobBytes = append(s.blobs, step.Blob), s.blobBytes+blobSize(step.Blob)
		}
	}
	if step.Unreceived {
		s.hash = s.hash.Word(1)
	}
	if step.Ends != nil {
		s.hash = s.hash.Word(uint64(step.Ends.hash()))
		if step.Task != 0 && step.Fence == 0 && (step.Omitted || step.Error != "") {
			s.kept = append(s.kept, step.Task)
		}
	}
}

// rewrite replaces the steps and the open waits of t, a copy that is not parked.
func (t *Task) rewrite(done []Step, open []*Wait) *Steps {
	s := &Steps{Done: make([]Step, 0, len(done)), Round: t.Steps().Round}
	for _, step := range done {
		s.add(step)
	}
	s.open(open)
	t.editExtras().Steps = s
	return s
}

// classSteps notes for whom the steps of t, a copy, are. Only sessions that know steps get a task that
// has some: others would do them again. A signal alone may have been meant for another task. Likewise, only sessions that
// know blobs get a task that needs some.
func (q *queueState) classSteps(t *Task) {
	if has := len(t.Steps().Done) > t.Steps().signals; has != t.HasSteps || t.needsBlobs() != t.HasBlobs {
		o := *t.Options
		o.HasSteps, o.HasBlobs = has, t.needsBlobs()
		t.Options = q.internOptions(o)
	}
}

// endSteps ends what t, a copy that has just finished, waits for, and drops what it needs no more.
// From level 4 on, a task that can be retried remembers its open calls.
func (m *Machine) endSteps(q *queueState, t *Task) {
	s := t.Steps()
	m.abandon(s.Calls)
	switch {
	case t.State == Succeeded && s.Len() > 0:
		done := slices.Clone(s.Done)
		for i := range done {
			if !done[i].Unreceived && !q.rec.settings.GetKeepSteps() {
				done[i].Result, done[i].Blob, done[i].ContentType = nil, "", ""
			}
		}
		t.rewrite(done, nil)
		if t.HasBlobs {
			q.classSteps(t)
		}
	case len(s.Waits)+len(s.Calls) == 0 && !s.Parked && s.handler == keptHandler{}:
	case m.atLevel(feature.Workflows):
		t.rewrite(s.Done, s.Calls)
	default:
		t.rewrite(s.Done, nil)
	}
}

// liveExtraBytes is what t counts towards its queue's max_bytes beside its payload.
func (t *Task) liveExtraBytes() int64 {
	if !t.unfinished() {
		return 0
	}
	return t.extraBytes()
}

// extraBytes is liveExtraBytes in any state.
func (t *Task) extraBytes() int64 {
	if t.Extras == nil {
		return 0
	}
	return int64(t.Steps().bytes) + int64(t.Extras.FollowUpBytes) + t.Steps().blobBytes + inputBytes(t.Extras.Blobs)
}

// checkpoint records the steps that attempts have done, and starts their waits. Their fences are
// judged as those of completions are. A refused step does not end an attempt that should stop.
func (m *Machine) checkpoint(c *fsmpb.Checkpoint) Result {
	if m.isForeign(c.GetWorker()) {
		return Result{Outcome: OtherToken}
	}
	outcomes := make([]Outcome, len(c.GetItems()))
	for i, it := range c.GetItems() {
		t, o := m.checkFence(attemptReport{worker: c.GetWorker(), boot: c.GetBoot(), task: it.GetTask(), fence: it.GetFence()})
		starts := (len(it.GetStart()) > 0 || it.GetDeferral() != nil) && m.atLevel(feature.Workflows)
		switch {
		case it.GetResume() || it.GetHandler() != nil:
			o = m.reportHandler(t, o, it)
		case o == Accepted && starts:
			o = m.startWaitsBeside(t, it)
		case o == Accepted:
			o = m.recordStep(t, it)
		case o == Conflict: // the attempt has ended by a report
			o = t.staleOutcome()
		case t != nil && t.State == Stopping && t.Fence == it.GetFence() && !starts && m.atLevel(feature.Workflows):
			m.recordStep(t, it) // its effect has happened, and a retry must not repeat it
		}
		outcomes[i] = o
	}
	return Result{Outcome: Accepted, Outcomes: outcomes}
}

// recordStep records a step of a task's present attempt.
func (m *Machine) recordStep(old *Task, c *fsmpb.StepDone) Outcome {
	s := Step{StepKey: StepKey{Kind: StepRun, Name: c.GetName()}, Result: c.GetResult(), Blob: c.GetResultBlob(), ContentType: c.GetContentType(), At: m.now, Fence: c.GetFence()}
	if c.GetError() != "" && m.atLevel(feature.Workflows) {
		s.Kind, s.Index, s.Error = StepFailure, c.GetIndex(), Clip(c.GetError(), MaxError)
	}
	steps := old.Steps()
	if o := steps.compare(&s); o != Accepted {
		return o
	}
	if m.atLevel(feature.Workflows) && (steps.Len() >= MaxSteps+stepSlack || steps.bytes > MaxStepBytes+stepByteSlack) || !m.atLevel(feature.Workflows) && !m.hasRoomForStep(steps, s.size()) {
		return StepsFull
	}
	switch {
	case !m.attemptOwns(old, s.Blob):
		return NoBlob
	case steps.blobBytes > MaxStepBlobs+stepBlobSlack:
		return StepsFull
	}
	if m.atLevel(feature.Workflows) {
		s.Ends = steps.beganBefore(&s, c.GetConcurrentFailures())
	}
	q, t := m.queueStates[old.Queue], *old
	if t.State != Stopping { // it gets on, so what went wrong before was not for good
		t.Crashes, t.SoloCrashes = 0, 0
		if m.atLevel(feature.Workflows) {
			t.Failures = 0
		}
	}
	t.editSteps().add(s)
	q.classSteps(&t)
	m.put(q, old, &t)
	m.emit(Event{Kind: StepRecorded, Task: &t, Fence: s.Fence, Name: s.Name})
	return Accepted
}

// compare returns Accepted for a new step, and otherwise whether it is the same as the recorded one.
func (s *Steps) compare(step *Step) Outcome {
	switch done := s.find(step.StepKey); {
	case done == nil:
		return Accepted
	case done.Error == step.Error && done.ContentType == step.ContentType && done.Blob == step.Blob && bytes.Equal(done.Result, step.Result):
		return Duplicate
	}
	return Conflict
}

// hasRoomForStep reports whether one more step of that size is within a task's limits.
func (m *Machine) hasRoomForStep(s *Steps, size int) bool {
	if m.atLevel(feature.Workflows) {
		return s.Len() < MaxSteps && s.bytes+size <= MaxStepBytes
	}
	return len(s.Done) < maxBasicSteps && s.bytes+size <= maxBasicStepBytes
}
