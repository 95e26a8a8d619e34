package record

import "slices"

// StartPoint describes when a handler started a step or a child task. A retry uses it to determine
// whether the handler may have been reacting to an earlier step.
type StartPoint struct {
	Fence uint64 // the attempt's fencing token, or 0 for a wait that started below feature level 4
	At    int64
	// Position is the step's index in the history, or -1 if no index tells when the step started.
	// That is the case for a pending wait. It is also the case for a step that started earlier than
	// its index suggests, and that has its real start in Step.Ends.
	Position int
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

// Follows reports whether the handler had already seen the step at index i of the history when it
// started the step or child task that p describes.
func (p StartPoint) Follows(s *Steps, i int) bool {
	switch d := &s.Done[i]; {
	case d.LastFence != 0:
		return p.Fence > d.LastFence
	case p.Position >= 0:
		return p.Position > i
	default:
		return p.At >= d.At
	}
}

// Before computes what remains of a workflow when it is retried from the named step. It returns the
// remaining steps, and the remaining waits for child tasks.
//
// The retry drops the steps with this name. It also drops everything that the handler started after
// it had seen the first of these steps. There are three exceptions:
//   - Signals with other names remain, because the handler did not cause them.
//   - A StepRestart remains, because it holds the handler's input.
//   - Published values and answers to signals remain, because clients read them. Only the answer to
//     a dropped signal is dropped too, so that its sender can ask again. The answers that
//     followed the step no longer bind the handler (VerdictReleased).
func (s *Steps) Before(name string) (done []Step, calls []*Wait) {
	first := slices.IndexFunc(s.Done, func(d Step) bool { return d.Name == name && !d.IsPublished() })
	return s.without(name, func(start StartPoint) bool { return first >= 0 && start.Follows(s, first) })
}

// Redo names the steps that a manual retry runs again although they have had their effects. The zero
// value names none.
type Redo struct {
	From string // this step and the later ones
	All  bool
}

// IsSet reports whether r names any steps.
func (r Redo) IsSet() bool { return r != Redo{} }

// Kept returns the steps, and the waits for child tasks, that remain of s. See Steps.Before.
func (r Redo) Kept(s *Steps) (done []Step, calls []*Wait) {
	switch {
	case r.All:
		return s.without("", func(StartPoint) bool { return true })
	case r.From != "":
		return s.Before(r.From)
	}
	return s.Done, s.Calls
}

// without implements Before. It drops the steps with this name, and those for whose start isLater
// returns true.
func (s *Steps) without(name string, isLater func(StartPoint) bool) (done []Step, calls []*Wait) {
	isDropped := func(n string, start StartPoint) bool { return n == name || isLater(start) }
	// firstStarts maps a step's name to when its function was first started. The step's failures,
	// backoffs and final result all use that start, so they are kept or dropped together.
	firstStarts := make(map[string]StartPoint)
	droppedRequests := make(map[string]bool) // the request ids of the signals that are dropped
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
		if d.Verdict != NoVerdict && isDropped("", start) {
			d.Verdict = VerdictReleased
		}
		if (d.IsSignal() && d.Name != name) || d.Kind == StepRestart || d.IsPublished() || !isDropped(d.Name, start) {
			done = append(done, d)
		}
	}
	return done, slices.DeleteFunc(slices.Clone(s.Calls), func(w *Wait) bool { return isDropped(w.Name, w.StartPoint()) })
}
