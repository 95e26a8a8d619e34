package record

// Size returns the bytes of the steps and open waits, without their blobs.
func (s *Steps) Size() int { return s.sizeBytes }

// RunBytes returns the part of Size that is the results of the handler's functions.
func (s *Steps) RunBytes() int { return s.runBytes }

// EarlySignals returns the parts of Len and Size that are early signals.
func (s *Steps) EarlySignals() (count, size int) { return s.earlySignals, s.earlySignalBytes }

// BlobBytes returns the size of the blobs that the steps own, except for the results of child tasks.
func (s *Steps) BlobBytes() int64 { return s.blobBytes }

// Size returns the bytes that a step adds to Steps.Size.
func (s *Step) Size() int {
	return len(s.Name) + s.inlineResultSize() + len(s.ContentType) + len(s.Error) + len(s.Sender) + len(s.RequestID)
}

// inlineResultSize is the part of Size that is the result or its reference. A bundled result counts only with its bundle.
func (s *Step) inlineResultSize() int {
	if s.Bundle != "" {
		return 0
	}
	return len(s.Result) + len(s.Blob)
}

// addSize counts a new step.
func (s *Steps) addSize(step *Step) {
	s.sizeBytes += step.Size()
	switch {
	case step.Kind == StepRun:
		s.runBytes += step.inlineResultSize()
	case step.IsEarlySignal():
		s.earlySignals++
		s.earlySignalBytes += step.Size()
	}
}

// size returns the bytes that an open wait adds to Steps.Size. Waits from before level 4 add nothing.
func (w *Wait) size() int {
	if w.Fence == 0 {
		return 0
	}
	return len(w.Name) + len(w.Group)
}
