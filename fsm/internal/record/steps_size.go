package record

// Size returns the bytes of the steps and open waits, without their blobs.
func (s *Steps) Size() int { return s.sizeBytes }

// RunBytes returns how many bytes of Steps.Size are results of the functions that the handler has
// run (StepRun).
func (s *Steps) RunBytes() int { return s.functionResultBytes }

// EarlySignals returns the number and the size of the signals that arrived before the workflow
// waited for them. Both are included in Len and Size.
func (s *Steps) EarlySignals() (count, size int) { return s.earlySignals, s.earlySignalBytes }

// BlobBytes returns the size of the blobs that the steps own, except for the results of child tasks.
func (s *Steps) BlobBytes() int64 { return s.blobBytes }

// Size returns the bytes that a step adds to Steps.Size.
func (s *Step) Size() int {
	return len(s.Name) + s.inlineResultSize() + len(s.ContentType) + len(s.Error) + len(s.Sender) + len(s.RequestID)
}

// inlineResultSize returns the size of the step's inline result, or of the reference to its large
// result. It returns 0 if the result is in a blob that several steps share (Step.Bundle), because
// the size of that blob is counted separately.
func (s *Step) inlineResultSize() int {
	if s.Bundle != "" {
		return 0
	}
	return len(s.Result) + len(s.Blob)
}

// addSize adds a new step to the size counters.
func (s *Steps) addSize(step *Step) {
	s.sizeBytes += step.Size()
	switch {
	case step.Kind == StepRun:
		s.functionResultBytes += step.inlineResultSize()
	case step.IsEarlySignal():
		s.earlySignals++
		s.earlySignalBytes += step.Size()
	}
}

// size returns the bytes that a pending wait adds to Steps.Size. A wait that started below feature
// level 4 adds nothing.
func (w *Wait) size() int {
	if w.Fence == 0 {
		return 0
	}
	return len(w.Name) + len(w.Group)
}
