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

// oneByteHash returns one byte of the key's hash, which is the same for all versions of a value.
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
	Fence uint64 // the attempt that recorded the step, or 0 if the step arrived from outside
	Task  uint64 // the child task of a call

	// The following fields require feature level 4.
	LastFence uint64 // the newest fencing token when the step arrived; only later attempts have seen the step
	// Ends is the wait that the step has completed, or nil.
	//
	// It has a second use for a step that was already running when its attempt recorded the failure
	// of another step. Ends then holds a Wait that only records when the step started.
	Ends   *Wait
	Sender string // the name of the token that sent a signal
	// RequestID is the request id of a signal, or of the signal that an answer belongs to. In a
	// StepRestart, it instead holds receipts that identify the signals that the workflow received
	// before it restarted.
	RequestID string
	// Omitted means that the step does not hold its full outcome. Either the result or error is
	// only in the child task's record, or the step is a published value that a newer version has
	// replaced.
	Omitted bool

	// Unreceived marks a signal that the task had not received when it succeeded. It requires
	// feature level 5.
	Unreceived bool
	// Blob refers to a large result, which is then not in Result. It requires feature level 5. If
	// Omitted is set, the blob belongs to the child task and not to this step. Below feature level
	// 6, that is true of every large result of a child task.
	Blob string

	// Bundle refers to a blob that holds the results of many steps. This step's result starts at
	// BundleOffset in it. Blob then only describes those bytes, and is not a separate blob. Bundles
	// require feature level 6.
	Bundle       string
	BundleOffset uint32

	// Ordinal applies to a published value. It is the number of times that the handler had
	// published a value with this name, and a replay skips that many publications. It is 0 if a
	// replay does not skip this one. It requires feature level 6.
	Ordinal uint32
	// Answered marks a signal whose answer has been dropped from the history. It requires feature
	// level 6.
	Answered bool
}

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
	// Round counts how often a restart, or a retry from a named step, has dropped steps from the
	// history so that they run again.
	Round uint32

	Handler             HandlerState
	childIDsToRetain    []uint64 // the finished child tasks whose records the history still needs
	keyHashes           []byte   // StepKey.oneByteHash of each step in Done, which makes Find fast
	signalCount         int      // how many steps are signals or their timeouts
	sizeBytes           int      // the size of the steps and the pending waits, without their blobs
	functionResultBytes int      // the part of sizeBytes that the results of StepRun steps take
	// earlySignals and earlySignalBytes are the number and size of the signals that arrived before
	// the workflow waited for them.
	earlySignals, earlySignalBytes int
	// the running hash of Done, so that a change of the task need not hash all steps again
	historyHash         base.Hash
	pendingWaitsHash    base.Hash // the sum of the hashes of all elements of s.Waits and s.Calls
	valueAndAnswerUsage PublishedUsage

	ownedBlobRefs []string // the references to the blobs that the steps own
	// lastSharedResultBlob is the Step.Bundle that was last added to blobs. The steps that share such a blob
	// are consecutive, so this is enough to add it only once.
	lastSharedResultBlob string
	blobBytes            int64 // the size of the blobs that the steps own, except for the results of child tasks
	childBlobBytes       int64 // the size of the blobs that the steps own and that hold results of child tasks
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

// IsWorkflow reports whether a handler of t has recorded a step or started a wait.
func (t *Task) IsWorkflow() bool { return t.HasSteps || len(t.Steps().Waits)+len(t.Steps().Calls) > 0 }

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

// NeededChildren returns the finished child tasks whose records the history still needs, because they have failed or
// their results were not copied. The caller must not change the slice.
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
	if step.Ordinal != 0 || step.Answered {
		s.historyHash = s.historyHash.Word(uint64(step.Ordinal)<<2 | base.Bit(step.Answered)<<1)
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

// FindBundled returns a step whose Blob is ref, and whose result is stored together with other
// results in a shared blob (Step.Bundle). It returns nil if there is none.
func (s *Steps) FindBundled(ref string) *Step {
	for i := range s.Done {
		if d := &s.Done[i]; d.Bundle != "" && d.Blob == ref {
			return d
		}
	}
	return nil
}

// ReplaceSteps replaces t's history with done, and its pending waits with open. Of the old Steps,
// only Round is preserved. t must be a mutable copy of the stored task, and must not be suspended.
func (t *Task) ReplaceSteps(done []Step, open []*Wait) *Steps {
	s := &Steps{Done: make([]Step, 0, len(done)), Round: t.Steps().Round}
	for _, step := range done {
		s.Add(step)
	}
	s.AddWaits(open)
	t.EditExtras().Steps = s
	return s
}

// InReplayOrder yields the steps in the order in which handlers have seen them, which can differ
// from the order in Done.
//
// An attempt does not see a step that arrives from outside while it runs, such as a signal. Such a
// step is therefore yielded after all steps of that attempt, so that a replay decides a race in the
// same way.
//
// If since is the fencing token of an attempt, InReplayOrder skips the steps that already existed
// when that attempt started.
func (s *Steps) InReplayOrder(since uint64) iter.Seq[*Step] {
	done := s.AddedSince(since)
	return func(yield func(*Step) bool) {
		// next tracks the steps that no attempt has recorded, such as signals. All such steps
		// before this index have been yielded.
		nextExternal := 0
		yieldArrivals := func(end int, seenBy uint64) bool {
			for ; nextExternal < end && (done[nextExternal].Fence != 0 || done[nextExternal].LastFence < seenBy); nextExternal++ {
				if done[nextExternal].Fence == 0 && !yield(&done[nextExternal]) {
					return false
				}
			}
			return true
		}
		for i := range done {
			d := &done[i]
			if d.Fence == 0 {
				continue
			}
			if !yieldArrivals(i, d.Fence) || !yield(d) {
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
