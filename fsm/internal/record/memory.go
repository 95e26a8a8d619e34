package record

const (
	// The approximate memory of a Task without its payload, of its TaskExtras, and of its RareExtras.
	taskStructBytes       = 256
	taskExtrasStructBytes = 256
	rareExtrasStructBytes = 384
	// These constants estimate the memory of the parts of a task. The estimate for a recorded step
	// includes the Wait that the step has completed.
	bytesPerRecordedStep = 320
	bytesPerPendingWait  = 128
	bytesPerDependency   = 16

	// manyStepsOrDependenciesThreshold is the total number of steps, pending waits and dependencies
	// above which Task.IsLong reports true.
	manyStepsOrDependenciesThreshold = 64
)

// MemorySize estimates the memory of a decoded task in bytes. It returns 0 for a task that must not
// be packed into a block:
//   - A task with a current attempt is about to change.
//   - A broadcast and its per-worker tasks share one payload.
func (t *Task) MemorySize() int {
	if t.Attempt != &NoAttempt && *t.Attempt != NoAttempt {
		return 0
	}
	n := taskStructBytes + int(t.Weight().Inline)
	if t.Extras == nil || t.Extras.sharedNumber != 0 {
		return n
	}
	n += taskExtrasStructBytes
	if t.Extras.IsPlain() {
		return n
	}
	if t.Broadcast() != nil || t.Target() != nil {
		return 0
	}
	return n + rareExtrasStructBytes + t.Steps().structOverheadBytes() + bytesPerDependency*len(t.Extras.After)
}

// MemorySize estimates the memory of a decoded history.
func (s *Steps) MemorySize() int { return s.sizeBytes + s.structOverheadBytes() }

func (s *Steps) structOverheadBytes() int {
	return bytesPerRecordedStep*len(s.Done) + bytesPerPendingWait*(len(s.Waits)+len(s.Calls))
}

// IsLong reports whether t has a large total number of steps, pending waits and dependencies. The
// state machine may read t once for each of these. Storing such a task in encoded form would be
// costly, because every read would decode it.
func (t *Task) IsLong() bool {
	return !t.Extras.IsPlain() && t.Steps().Len()+len(t.Extras.After) > manyStepsOrDependenciesThreshold
}
