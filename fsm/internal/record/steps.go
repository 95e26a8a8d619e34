package record

import (
	"bytes"
	"iter"
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/base"
)

// StepKind distinguishes the entries of a workflow's history.
type StepKind uint8

// The kinds of steps. Their numbers are stored in the log, so only append, and never reuse a
// number.
const (
	StepRun    StepKind = iota + 1 // a function that the handler has run
	StepSleep                      // a sleep that has elapsed
	StepSignal                     // a signal, or the timeout of a wait for one
	StepCall                       // the outcome of a child task that has finished
	// StepFailure records that the function of the StepRun with the same name has failed once. It
	// requires feature level 4.
	StepFailure
	// StepBackoff records that the delay after a StepFailure has elapsed. It requires feature level
	// 4.
	StepBackoff
	_ // reserved: the API uses this number for repeated signals
	// StepRestart holds the input with which the workflow has restarted itself. It requires feature
	// level 4.
	StepRestart
	// StepValue is a value that the handler has published for clients to read. Its Index is its
	// version. It requires feature level 6.
	StepValue
	// StepAnswer is the handler's answer to the signal with the same name and request id. It
	// requires feature level 6.
	StepAnswer
)

// The highest StepKind that this version knows for a Step, and the highest that it knows for a
// Wait.
const (
	LastStepKind = StepAnswer
	LastWaitKind = StepRestart
)

// StepKey identifies a step within a task. A Wait has the same key as the step that will record its
// outcome.
type StepKey struct {
	Kind StepKind
	// Index distinguishes steps with the same kind and name, such as repeated signals, or the
	// repeated failures of one function.
	Index uint32
	Name  string
}

// oneByteHash returns one byte of the key's hash. For a value that a handler has published
// (StepValue) it ignores the version number, so all versions of that value have the same hash.
func (k StepKey) oneByteHash() byte {
	if k.Kind == StepValue {
		k.Index = 0
	}
	return byte(base.Hash(k.Kind).Word(uint64(k.Index)).Text(k.Name))
}

// Step is an entry in a workflow's history. A replay uses the step's result instead of running the
// step again.
type Step struct {
	StepKey
	Result      []byte // usually dropped when the task succeeds; see fsm/task_steps.go
	ContentType string
	// Error is set if a wait for a signal has timed out, or if a child task or the step's function
	// has failed.
	Error string
	At    int64
	// Fence is the fencing token of the attempt that recorded the step. It is 0 if no attempt did,
	// as for a signal or the result of a child task.
	Fence uint64
	Task  uint64 // the child task of a call, or the successor that a signal has passed to

	// The following fields require feature level 4.
	//
	// LastFence is set for a step that no attempt has recorded, such as a signal. It is the highest
	// fencing token that had been issued when the step arrived. Only attempts with a higher token
	// have seen the step.
	LastFence uint64
	// Ends is the wait that the step has completed, or nil.
	//
	// Ends is also set for a step whose function was already running when its attempt recorded the
	// failure of another step. The Wait then only records the step's earlier start, so that the
	// step does not look like a reaction to that failure.
	Ends   *Wait
	Sender string // the name of the token that sent a signal
	// RequestID is the idempotency key of a signal. In the handler's answer to a signal, it is the
	// key of that signal.
	//
	// A StepRestart uses the field differently. There it holds the concatenated digests of the
	// signals that the workflow received before it restarted, so that those signals are still
	// recognized.
	RequestID string
	// Omitted means that the step does not hold its full outcome. There are two cases:
	//   - The step is the outcome of a child task, and only the child task itself has the result or
	//     error.
	//   - The step is a value that the handler has published, and a newer version has replaced it.
	Omitted bool

	// Unreceived marks a signal that the task had not received when it succeeded. It requires
	// feature level 5.
	Unreceived bool
	// PassesOn marks a signal that passes to a successor if the task succeeds without receiving it. It
	// requires feature level 8.
	PassesOn bool
	// Blob refers to the blob that holds a large result. The field Result is then empty. Blob
	// requires feature level 5.
	//
	// If Omitted is set, the blob is the result of a child task, and that task owns it instead of
	// this step. Below feature level 6, a child task always owns its large result.
	Blob string

	// Bundle refers to a blob that holds the results of many steps. This step's result starts at
	// BundleOffset in that blob. If Bundle is set, the field Blob names no blob of its own, and
	// only gives the digest and size of this step's result. Bundle requires feature level 6.
	Bundle       string
	BundleOffset uint32

	// Ordinal is set for a value that the handler has published (StepValue). It counts the
	// handler's publications under this name, up to and including this one. A replay skips that
	// many publications, because they are already recorded. Ordinal is 0 if a replay should publish
	// this version again. It requires feature level 6.
	Ordinal uint32
	// Answered means that the step is a signal that the handler has answered, and that the answer
	// has since been removed from the history. It requires feature level 6.
	Answered bool
	// Verdict is set for an answer, and for a signal whose answer has been removed. It is NoVerdict
	// if the answer was recorded without StepDone.binding, which requires feature level 7.
	Verdict Verdict
}

// Verdict records what the sender of a request was told, which a replay must not contradict (S57).
type Verdict uint8

// The verdicts. Their numbers are stored in snapshots.
const (
	NoVerdict Verdict = iota
	VerdictAnswered
	VerdictRejected
	// VerdictReleased means that the workflow was retried from a step before the answer, so the
	// handler may decide again.
	VerdictReleased

	// LastVerdict is the highest Verdict that this version knows.
	LastVerdict = VerdictReleased
)

// IsSignal reports whether a step is a signal, and not the timeout of a wait for one.
func (s *Step) IsSignal() bool { return s.Kind == StepSignal && s.Error == "" }

// IsEarlySignal reports whether a step is a signal that arrived before a wait asked for it.
func (s *Step) IsEarlySignal() bool { return s.IsSignal() && s.Ends == nil }

// Steps holds a workflow's history, and the timers, signals and child tasks that it still waits for
// (its open waits). Use Task.EditSteps to change it.
type Steps struct {
	Done   []Step  // the history, in the order in which it was recorded
	Waits  []*Wait // the timers and signals that the workflow still waits for, oldest first
	Calls  []*Wait // the child tasks that the workflow still waits for, sorted by task id
	Parked bool    // the task is suspended: it stays Scheduled until a wait completes
	WakeAt int64   // if not 0, the suspended task wakes at this time even if no further wait completes
	// Round counts how often steps have been dropped from the history so that they run again. That
	// happens when the workflow restarts itself, and when it is retried from a named step.
	Round uint32

	Handler HandlerState
	// childIDsToRetain lists the finished child tasks that must not be removed, because the history
	// still needs their results or errors.
	childIDsToRetain    []uint64
	keyHashes           []byte // the oneByteHash of each step's key, which makes Find fast
	signalCount         int    // how many steps are signals or their timeouts
	sizeBytes           int    // the size of the steps and the pending waits, without their blobs
	functionResultBytes int    // the part of sizeBytes that the results of the handler's functions (StepRun) take
	// earlySignals and earlySignalBytes are the number and size of the signals that arrived before
	// the workflow waited for them.
	earlySignals, earlySignalBytes int
	// historyHash is the running hash of all recorded steps. It saves hashing them again each time
	// that the task changes.
	historyHash base.Hash
	// pendingWaitsHash is the sum of the hashes of the timers, signals and child tasks that the
	// workflow still waits for.
	pendingWaitsHash    base.Hash
	valueAndAnswerUsage PublishedUsage

	ownedBlobRefs []string // the references to the blobs that the steps own
	// lastSharedResultBlob refers to the most recently added blob that holds the results of several
	// steps (Step.Bundle). The steps that share such a blob are consecutive, so comparing with this
	// field ensures that the blob is added to ownedBlobRefs only once.
	lastSharedResultBlob string
	blobBytes            int64 // the size of the blobs that the steps own, except for the results of child tasks
	childBlobBytes       int64 // the size of the child tasks' results in blobs that the steps own
	// replayNeedsBlobs is set if the handler needs a blob to replay one of the steps. That includes
	// blobs that belong to a child task.
	replayNeedsBlobs bool
}

var emptySteps Steps

// Steps returns t's workflow history and pending waits. It never returns nil. To change them, use
// EditSteps.
func (t *Task) Steps() *Steps {
	if t.Extras == nil || t.Extras.Steps == nil {
		return &emptySteps
	}
	return t.Extras.Steps
}

// EditSteps replaces t's Steps with a copy, which the caller may change. t must be a mutable copy
// of the stored task.
func (t *Task) EditSteps() *Steps {
	s := *t.Steps()
	t.EditExtras().Steps = &s
	return &s
}

// IsWorkflow reports whether a handler of t has recorded a step, started a wait or entered a saga.
func (t *Task) IsWorkflow() bool {
	return t.HasSteps || t.Saga != NoSaga || len(t.Steps().Waits)+len(t.Steps().Calls) > 0
}

// Len returns the number of recorded steps plus the number of pending waits.
func (s *Steps) Len() int { return len(s.Done) + len(s.Waits) + len(s.Calls) }

// Has reports whether a recorded step, or a child task that the workflow still waits for, has this
// name. It ignores the steps that exist only for clients to read (see Step.IsPublished).
func (s *Steps) Has(name string) bool {
	return slices.ContainsFunc(s.Done, func(d Step) bool { return d.Name == name && !d.IsPublished() }) ||
		slices.ContainsFunc(s.Calls, func(w *Wait) bool { return w.Name == name })
}

// HasMoreThanSignals reports whether the history has a step that is neither a signal nor the timeout of one.
func (s *Steps) HasMoreThanSignals() bool { return len(s.Done) > s.signalCount }

// NeededChildren returns the IDs of the finished child tasks that must not be removed, because the
// history still needs them. Each of these children has failed, or has a result that was not copied
// into the history. The caller must not change the slice.
func (s *Steps) NeededChildren() []uint64 { return s.childIDsToRetain }

// OwnedBlobs returns the references to the large results of the steps. The caller must not change the slice.
func (s *Steps) OwnedBlobs() []string { return s.ownedBlobRefs }

// Find returns the step with this key, or nil.
func (s *Steps) Find(key StepKey) *Step {
	want := key.oneByteHash()
	for i := 0; ; i++ {
		skipped := bytes.IndexByte(s.keyHashes[i:], want)
		if skipped < 0 {
			return nil
		}
		i += skipped
		if s.Done[i].StepKey == key {
			return &s.Done[i]
		}
	}
}

// Add appends a step to the history. It may append to an array that earlier copies of s share. That
// is safe because only the newest version of a task is ever changed.
func (s *Steps) Add(step Step) {
	if step.IsPublished() {
		s.updatePublishedUsage(&step)
	}
	s.Done = append(s.Done, step)
	s.keyHashes = append(s.keyHashes, step.oneByteHash())
	s.addSize(&step)
	s.signalCount += int(base.Bit(step.Kind == StepSignal))
	s.historyHash = s.historyHash.Word(uint64(step.Kind)).Text(step.Name).Bytes(step.Result).Text(step.ContentType).
		Text(step.Error).Word(uint64(step.At)).Word(step.Fence).Word(step.Task)
	if step.LastFence != 0 || step.Index != 0 || step.Sender != "" || step.RequestID != "" {
		s.historyHash = s.historyHash.Word(step.LastFence).Word(uint64(step.Index) | base.Bit(step.Omitted)<<32).Text(step.Sender).
			Text(step.RequestID)
	}
	if step.Blob != "" {
		s.historyHash = s.historyHash.Text(step.Blob)
		s.replayNeedsBlobs = s.replayNeedsBlobs || !step.IsPublished()
	}
	if step.Bundle != "" || step.BundleOffset != 0 {
		s.historyHash = s.historyHash.Text(step.Bundle).Word(uint64(step.BundleOffset))
	}
	s.addBlob(&step)
	if step.Unreceived {
		s.historyHash = s.historyHash.Word(1)
	}
	if step.PassesOn {
		s.historyHash = s.historyHash.Word(1 << 40)
	}
	if step.Ordinal != 0 || step.Answered {
		s.historyHash = s.historyHash.Word(uint64(step.Ordinal)<<2 | base.Bit(step.Answered)<<1)
	}
	if step.Verdict != NoVerdict {
		s.historyHash = s.historyHash.Word(uint64(step.Verdict))
	}
	if step.Ends != nil {
		s.historyHash = s.historyHash.Word(uint64(step.Ends.hash()))
		if step.Task != 0 && step.Fence == 0 && (step.Omitted || step.Error != "") {
			s.childIDsToRetain = append(s.childIDsToRetain, step.Task)
		}
	}
}

// addBlob records the blob that a new step owns, if there is one.
func (s *Steps) addBlob(step *Step) {
	switch {
	case step.Bundle != "":
		if step.Bundle != s.lastSharedResultBlob {
			s.lastSharedResultBlob = step.Bundle
			s.ownedBlobRefs = append(s.ownedBlobRefs, step.Bundle)
			s.blobBytes += BlobSize(step.Bundle)
		}
	case step.Blob == "" || step.Omitted:
	case step.Kind == StepCall:
		s.ownedBlobRefs = append(s.ownedBlobRefs, step.Blob)
		s.childBlobBytes += BlobSize(step.Blob)
	default:
		s.ownedBlobRefs = append(s.ownedBlobRefs, step.Blob)
		s.blobBytes += BlobSize(step.Blob)
	}
}

// FindBundled looks for a result that is stored with other results in one shared blob (see
// Step.Bundle). ref is the digest and size of the wanted result, as in Step.Blob. FindBundled
// returns a step with that result, or nil.
func (s *Steps) FindBundled(ref string) *Step {
	for i := range s.Done {
		if d := &s.Done[i]; d.Bundle != "" && d.Blob == ref {
			return d
		}
	}
	return nil
}

// ReplaceSteps gives t a new Steps, with the history done and the pending waits open. It resets all
// other fields of Steps, except for the counter Round. t must be a mutable copy of the stored task,
// and must not be suspended.
func (t *Task) ReplaceSteps(done []Step, open []*Wait) *Steps {
	s := &Steps{Done: make([]Step, 0, len(done)), Round: t.Steps().Round}
	for _, step := range done {
		s.Add(step)
	}
	s.AddWaits(open)
	t.EditExtras().Steps = s
	return s
}

// InReplayOrder yields the steps in the order in which the workflow's handlers have seen them. A
// replay needs this order to decide each race as the original run did.
//
// The order can differ from the order in which the steps were recorded. A running attempt does not
// see external steps, such as signals, that arrive meanwhile. Such a step is therefore yielded
// after all steps of that attempt. The exception is the signal CancellationKey, which stays ahead of
// the steps that finished after the cancellation, so that their saga undoes them.
//
// If since is the fencing token of an attempt, InReplayOrder skips the steps that already existed
// when that attempt started.
func (s *Steps) InReplayOrder(since uint64) iter.Seq[*Step] {
	done := s.AddedSince(since)
	return func(yield func(*Step) bool) {
		// An external step is one that no attempt has recorded, such as a signal. All external
		// steps before the index nextExternal have been yielded.
		nextExternal := 0
		var cancellation, overtaking *Step // the latter is set once the former was yielded early
		yieldArrivals := func(end int, seenBy uint64) bool {
			for ; nextExternal < end && (done[nextExternal].Fence != 0 || done[nextExternal].LastFence < seenBy); nextExternal++ {
				if d := &done[nextExternal]; d.Fence == 0 && d != overtaking && !yield(d) {
					return false
				}
			}
			return true
		}
		for i := range done {
			d := &done[i]
			if d.Fence == 0 {
				if d.StepKey == CancellationKey {
					cancellation = d
				}
				continue
			}
			if !yieldArrivals(i, d.Fence) {
				return
			}
			if cancellation != nil && overtaking == nil && d.Fence <= cancellation.LastFence {
				overtaking = cancellation
				if !yield(cancellation) {
					return
				}
			}
			if !yield(d) {
				return
			}
		}
		yieldArrivals(len(done), ^uint64(0))
	}
}

// AddedSince returns the steps that were added since the attempt with this fencing token started,
// including that attempt's own steps.
func (s *Steps) AddedSince(fence uint64) []Step {
	first := len(s.Done)
	for first > 0 && max(s.Done[first-1].Fence, s.Done[first-1].LastFence) >= fence {
		first--
	}
	return s.Done[first:]
}

// Input returns the payload that t's handler gets. If the workflow has restarted itself, that is
// the input of its last restart.
func (t *Task) Input() (payload []byte, contentType string) {
	if done := t.Steps().Done; t.HasRestarted() {
		return done[0].Result, done[0].ContentType
	}
	return t.Payload, t.ContentType
}

// HasRestarted reports whether t is a workflow that has restarted itself with a new input.
func (t *Task) HasRestarted() bool {
	done := t.Steps().Done
	return len(done) > 0 && done[0].Kind == StepRestart
}

// SignalSuccessor returns the ID of the task that t's unreceived signals have passed to, or 0.
func (t *Task) SignalSuccessor() uint64 {
	if t.State != Succeeded {
		return 0
	}
	for _, d := range slices.Backward(t.Steps().Done) {
		if d.PassesOn && d.Task != 0 {
			return d.Task
		}
	}
	return 0
}
