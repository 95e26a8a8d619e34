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
	StepRun     StepKind = iota + 1 // a function that the handler has run
	StepSleep                       // a sleep that has elapsed
	StepSignal                      // a signal, or the timeout of a wait for one
	StepCall                        // a child task that has finished
	StepFailure                     // a failed try of the StepRun with the same name (level 4)
	StepBackoff                     // the backoff that has elapsed after a failed try (level 4)
	_                               // reserved: the API uses this number for repeated signals
	StepRestart                     // the input with which the workflow has restarted (level 4)
	StepValue                       // a published value, whose Index is its version (level 6)
	StepAnswer                      // the answer to the signal with the same name and request id (level 6)
)

// The highest StepKind that this version knows in a step, and in a wait.
const (
	LastStepKind = StepAnswer
	LastWaitKind = StepRestart
)

// StepKey identifies a step of a task, and the wait for it.
type StepKey struct {
	Kind  StepKind
	Index uint32 // numbers the signals, or the failed tries, that have the same name
	Name  string
}

// hashByte returns one byte of the key's hash, which is the same for all versions of a value.
func (k StepKey) hashByte() byte {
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
	Error       string // set for a signal that timed out, and for a call or a try that failed
	At          int64
	Fence       uint64 // the attempt that recorded the step, or 0 if the step arrived from outside
	Task        uint64 // the child task of a call

	// The following fields require feature level 4.
	LastFence uint64 // the newest fencing token when the step arrived; only later attempts have seen the step
	// the wait that the step has completed, or nil. For a step that was running while a failure was
	// recorded, it holds when the step started
	Ends   *Wait
	Sender string // the name of the token that sent a signal
	// the request id of a signal or its answer. For a restart, the receipts of the signals that
	// earlier rounds received
	RequestID string
	Omitted   bool // the call's result or error is only in the child task's record, or the value has been replaced

	Unreceived bool // the task has succeeded without receiving this signal (level 5)
	// the reference to a large result, instead of Result (level 5). If the step is Omitted, the
	// child task owns the blob. That is the case for calls below level 6
	Blob string

	// From level 6 on, one blob, called a bundle, can hold the results of many steps. Blob then
	// describes the range of Bundle that starts at BundleOffset, and is not a separate blob.
	Bundle       string
	BundleOffset uint32

	Ordinal  uint32 // for a value, how many calls that publish its name a replay skips (level 6)
	Answered bool   // for a signal, whether it has had an answer that is no longer retained (level 6)
}

// IsSignal reports whether a step is a signal, and not the timeout of a wait for one.
func (s *Step) IsSignal() bool { return s.Kind == StepSignal && s.Error == "" }

// IsEarlySignal reports whether a step is a signal that arrived before a wait asked for it.
func (s *Step) IsEarlySignal() bool { return s.IsSignal() && s.Ends == nil }

// Steps holds the history and the open waits of a task. Use Task.EditSteps to change it.
type Steps struct {
	Done   []Step  // the history, in the order in which it was recorded
	Waits  []*Wait // the open waits for timers and signals, oldest first
	Calls  []*Wait // the open waits for child tasks, sorted by task id
	Parked bool    // the task is suspended: it stays Scheduled until a wait completes
	WakeAt int64   // if not 0, the suspended task wakes at this time even if no further wait completes
	Round  uint32  // how often steps were dropped so that they run again

	Handler                        HandlerState
	neededChildren                 []uint64 // see NeededChildren
	keyHashes                      []byte   // StepKey.hashByte of each step in Done, which makes Find fast
	signalCount                    int      // how many steps are signals or their timeouts
	sizeBytes                      int      // see Size
	runBytes                       int      // see RunBytes
	earlySignals, earlySignalBytes int      // see EarlySignals
	// the running hash of Done, so that a change of the task need not hash all steps again
	doneHash  base.Hash
	openHash  base.Hash // the sum of the hashes of Waits and Calls
	published PublishedUsage

	blobs          []string // see OwnedBlobs
	lastBundle     string   // the newest bundle in blobs; the steps of one bundle are consecutive
	blobBytes      int64    // see BlobBytes
	childBlobBytes int64    // the size of the large results of child tasks that the steps own
	refersToBlobs  bool     // a step that is sent to the handler refers to a blob, which a child task may own
}

var emptySteps Steps

// Steps returns t's history and open waits. It never returns nil. To change them, use EditSteps.
func (t *Task) Steps() *Steps {
	if t.Extras == nil || t.Extras.Steps == nil {
		return &emptySteps
	}
	return t.Extras.Steps
}

// EditSteps replaces the Steps of the draft t with a copy, which the caller may change.
func (t *Task) EditSteps() *Steps {
	s := *t.Steps()
	t.EditExtras().Steps = &s
	return &s
}

// IsWorkflow reports whether a handler of t has recorded a step or started a wait.
func (t *Task) IsWorkflow() bool { return t.HasSteps || len(t.Steps().Waits)+len(t.Steps().Calls) > 0 }

// Len returns the number of steps and open waits.
func (s *Steps) Len() int { return len(s.Done) + len(s.Waits) + len(s.Calls) }

// Has reports whether a step or an open call has this name. Published values and answers do not count.
func (s *Steps) Has(name string) bool {
	return slices.ContainsFunc(s.Done, func(d Step) bool { return d.Name == name && !d.IsPublished() }) ||
		slices.ContainsFunc(s.Calls, func(w *Wait) bool { return w.Name == name })
}

// HasMoreThanSignals reports whether the history has a step that is neither a signal nor the timeout of one.
func (s *Steps) HasMoreThanSignals() bool { return len(s.Done) > s.signalCount }

// NeededChildren returns the finished child tasks whose records the history still needs, because they have failed or
// their results were not copied. The caller must not change the slice.
func (s *Steps) NeededChildren() []uint64 { return s.neededChildren }

// OwnedBlobs returns the references to the large results of the steps. The caller must not change the slice.
func (s *Steps) OwnedBlobs() []string { return s.blobs }

// Find returns the step with this key, or nil.
func (s *Steps) Find(key StepKey) *Step {
	want := key.hashByte()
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
	s.keyHashes = append(s.keyHashes, step.hashByte())
	s.addSize(&step)
	s.signalCount += int(base.Bit(step.Kind == StepSignal))
	s.doneHash = s.doneHash.Word(uint64(step.Kind)).Text(step.Name).Bytes(step.Result).Text(step.ContentType).
		Text(step.Error).Word(uint64(step.At)).Word(step.Fence).Word(step.Task)
	if step.LastFence != 0 || step.Index != 0 || step.Sender != "" || step.RequestID != "" {
		s.doneHash = s.doneHash.Word(step.LastFence).Word(uint64(step.Index) | base.Bit(step.Omitted)<<32).Text(step.Sender).
			Text(step.RequestID)
	}
	if step.Blob != "" {
		s.doneHash = s.doneHash.Text(step.Blob)
		s.refersToBlobs = s.refersToBlobs || !step.IsPublished()
	}
	if step.Bundle != "" || step.BundleOffset != 0 {
		s.doneHash = s.doneHash.Text(step.Bundle).Word(uint64(step.BundleOffset))
	}
	s.addBlob(&step)
	if step.Unreceived {
		s.doneHash = s.doneHash.Word(1)
	}
	if step.Ordinal != 0 || step.Answered {
		s.doneHash = s.doneHash.Word(uint64(step.Ordinal)<<2 | base.Bit(step.Answered)<<1)
	}
	if step.Ends != nil {
		s.doneHash = s.doneHash.Word(uint64(step.Ends.hash()))
		if step.Task != 0 && step.Fence == 0 && (step.Omitted || step.Error != "") {
			s.neededChildren = append(s.neededChildren, step.Task)
		}
	}
}

// addBlob records the blob that a new step owns, if there is one.
func (s *Steps) addBlob(step *Step) {
	switch {
	case step.Bundle != "":
		if step.Bundle != s.lastBundle {
			s.lastBundle = step.Bundle
			s.blobs = append(s.blobs, step.Bundle)
			s.blobBytes += BlobSize(step.Bundle)
		}
	case step.Blob == "" || step.Omitted:
	case step.Kind == StepCall:
		s.blobs = append(s.blobs, step.Blob)
		s.childBlobBytes += BlobSize(step.Blob)
	default:
		s.blobs = append(s.blobs, step.Blob)
		s.blobBytes += BlobSize(step.Blob)
	}
}

// FindBundled returns a step whose result has this reference and is in a bundle, or nil.
func (s *Steps) FindBundled(ref string) *Step {
	for i := range s.Done {
		if d := &s.Done[i]; d.Bundle != "" && d.Blob == ref {
			return d
		}
	}
	return nil
}

// ReplaceSteps replaces the history and the open waits of the draft t, which must not be suspended.
// Of the old Steps, only Round is preserved.
func (t *Task) ReplaceSteps(done []Step, open []*Wait) *Steps {
	s := &Steps{Done: make([]Step, 0, len(done)), Round: t.Steps().Round}
	for _, step := range done {
		s.Add(step)
	}
	s.AddWaits(open)
	t.EditExtras().Steps = s
	return s
}

// InReplayOrder yields the steps in the order in which handlers have seen them. A step that arrives
// during an attempt comes after all steps of that attempt, so that a replay decides a race in the
// same way. If since is a fencing token, InReplayOrder skips the steps that this attempt was
// started with.
func (s *Steps) InReplayOrder(since uint64) iter.Seq[*Step] {
	done := s.AddedSince(since)
	return func(yield func(*Step) bool) {
		next := 0 // the steps from outside before this index have been yielded
		yieldArrivals := func(end int, seenBy uint64) bool {
			for ; next < end && (done[next].Fence != 0 || done[next].LastFence < seenBy); next++ {
				if done[next].Fence == 0 && !yield(&done[next]) {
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

// Input returns the payload that t's handler gets: that of its last restart, if it had one.
func (t *Task) Input() (payload []byte, contentType string) {
	if done := t.Steps().Done; t.HasRestarted() {
		return done[0].Result, done[0].ContentType
	}
	return t.Payload, t.ContentType
}

// HasRestarted reports whether t's input is that of a restart.
func (t *Task) HasRestarted() bool {
	done := t.Steps().Done
	return len(done) > 0 && done[0].Kind == StepRestart
}
