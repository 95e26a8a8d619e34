package record

import "slices"

// StartPoint describes when a handler started a step or a call. A retry uses it to determine
// whether the handler may have been reacting to an earlier step.
type StartPoint struct {
	Fence    uint64 // the attempt's fencing token, or 0 before level 4
	At       int64
	Position int // the step's index in Steps.Done, or -1 if the step started earlier than its index suggests
}

// StartPointAt returns when the handler started the step at index i of Done.
func (s *Steps) StartPointAt(i int) StartPoint {
	d := &s.Done[i]
	if d.Ends != nil && d.Ends.Fence != 0 {
		return d.Ends.StartPoint()
	}
	return StartPoint{d.Fence, d.At, i}
}

// StartPoint returns when the handler started the wait.
func (w *Wait) StartPoint() StartPoint { return StartPoint{w.Fence, w.Since, -1} }

// Follows reports whether the handler had already seen the step at index i at the start point b.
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

// Before returns the steps and open calls that remain after a retry from the named step. The retry
// drops the steps with this name, and everything that the handler started after it saw the first of
// them.
//
// Signals with other names remain, because the handler did not cause them. A restart remains,
// because it holds the handler's input. Values and answers remain for their readers, except that
// the answer to a dropped signal is dropped too, so that its sender can ask again.
func (s *Steps) Before(name string) (done []Step, calls []*Wait) {
	first := slices.IndexFunc(s.Done, func(d Step) bool { return d.Name == name && !d.IsPublished() })
	isDropped := func(n string, start StartPoint) bool { return n == name || (first >= 0 && start.Follows(s, first)) }
	firstStarts := make(map[string]StartPoint) // the tries of a step are kept or dropped together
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
