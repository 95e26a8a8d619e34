package record

const (
	// The approximate memory of a Task without its payload, of its TaskExtras, and of its RareExtras.
	taskStructBytes       = 256
	taskExtrasStructBytes = 256
	rareExtrasStructBytes = 384
	// The approximate memory of a recorded step together with the Wait that it has completed, of a
	// Wait that is still pending, and of one dependency in RareExtras.After.
	bytesPerRecordedStep = 320
	bytesPerPendingWait  = 128
	bytesPerDependency   = 16

	// manyStepsOrDependenciesThreshold is the total number of steps, waits and parents above which a task counts as
	// long.
	manyStepsOrDependenciesThreshold = 64
)

// MemorySize estimates the memory of a decoded task in bytes. It returns 0 for a task that must not
// be packed, because it is about to change or shares its payload.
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

// IsLong reports whether t has many steps, waits and dependencies. Each of them can cause a read of
// t, so it would be costly to store t in encoded form and decode it for each read.
func (t *Task) IsLong() bool {
	return !t.Extras.IsPlain() && t.Steps().Len()+len(t.Extras.After) > manyStepsOrDependenciesThreshold
}
