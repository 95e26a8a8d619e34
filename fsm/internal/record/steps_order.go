package record

import "slices"

// StartPoint says when a handler began a step or a call. A retry uses it to tell whether that was a reaction to an
// earlier step.
type StartPoint struct {
	Fence    uint64 // of the attempt; 0 before level 4
	At       int64
	Position int // the step's index in Steps.Done, or -1 if it began earlier than that suggests
}

// StartPointAt returns when the handler began the step at a position.
func (s *Steps) StartPointAt(i int) StartPoint {
	d := &s.Done[i]
	if d.Ends != nil && d.Ends.Fence != 0 {
		return d.Ends.StartPoint()
	}
	return StartPoint{d.Fence, d.At, i}
}

// StartPoint returns when the handler started the wait.
func (w *Wait) StartPoint() StartPoint { return StartPoint{w.Fence, w.Since, -1} }

// Follows reports whether the handler had seen the step at position i when it began b.
func (b StartPoint) Follows(s *Steps, i int) bool {
	switch d := &s.Done[i]; {
	case d.LastFence != 0:
		return b.Fence > d.LastFence
	case b.Position >= 0:
		return b.Position > i
	default:
		return b.At >= d.At
	}
}

// Before returns the steps and open calls that remain after a retry from the named step. That drops the steps with this
// name, and everything that the handler began after seeing the first of them. Other signals remain, because the handler
// did not cause them. So does a restart, which holds the handler's input. Values and answers remain for their readers.
// Only the answer to a signal that is dropped goes with it, so that its sender can ask again.
func (s *Steps) Before(name string) (done []Step, calls []*Wait) {
	first := slices.IndexFunc(s.Done, func(d Step) bool { return d.Name == name && !d.IsPublished() })
	isDropped := func(n string, start StartPoint) bool { return n == name || (first >= 0 && start.Follows(s, first)) }
	firstStarts := make(map[string]StartPoint) // the tries of a step stay or go together
	droppedRequests := make(map[string]bool)   // the request ids of the signals that are dropped
	for i, d := range s.Done {
		if d.Name == name && d.IsSignal() {
			droppedRequests[d.RequestID] = true
		}
		if d.Name == name && d.Kind == StepAnswer && droppedRequests[d.RequestID] {
			continue
		}
		start := s.StartPointAt(i)
		if d.Kind == StepRun || d.Kind == StepFailure || d.Kind == StepBackoff {
			if _, tried := firstStarts[d.Name]; !tried {
				firstStarts[d.Name] = start
			}
			start = firstStarts[d.Name]
		}
		if d.Kind == StepValue && isDropped("", start) {
			d.Ordinal = 0
		}
		if (d.IsSignal() && d.Name != name) || d.Kind == StepRestart || d.IsPublished() || !isDropped(d.Name, start) {
			done = append(done, d)
		}
	}
	return done, slices.DeleteFunc(slices.Clone(s.Calls), func(w *Wait) bool { return isDropped(w.Name, w.StartPoint()) })
}
