package fsm

// ValueQuery selects a published value of a task, or one of its answers.
type ValueQuery struct {
	Name string
	// After is a version of the value that the query must not return. Any other version matches.
	// That is usually a higher one, but it may be lower after a restore from a backup.
	After     uint32
	RequestID string // if set, the query is for the answer to this request
}

// Find returns the step that q selects. If there is no such step, final is true if it is pointless
// to wait for one, because only a retry of the task could produce it.
func (q ValueQuery) Find(t *Task) (found *Step, final bool) {
	s := t.Steps()
	if q.RequestID == "" {
		if value := s.Value(q.Name); value != nil && value.Index != q.After {
			return value, true
		}
		return nil, t.State.Terminal()
	}
	request := s.FindRequest(q.Name, q.RequestID)
	switch {
	// The signal has not arrived yet, or a restart of the workflow has dropped it.
	case request == nil:
		return nil, t.State.Terminal() || hasSignal(s, q.Name, q.RequestID)
	case request.Kind == StepAnswer:
		return request, true
	}
	return nil, t.State.Terminal() || request.Answered
}

// IsEndedBy reports whether a client that waits for q's result can stop waiting after the event e,
// whose task is unfinished. That is the case if the result now exists, or can no longer appear. It
// is cheaper than Find, because it searches the history only after a restart of the workflow.
func (q ValueQuery) IsEndedBy(e *Event) bool {
	done := e.Task.Steps().Done
	if e.Kind == StepRecorded {
		last := &done[len(done)-1]
		matches := last.IsPublished() && last.Name == q.Name && last.RequestID == q.RequestID
		return matches && (last.Kind == StepAnswer || last.Index != q.After)
	}
	if !e.Task.HasRestarted() || done[0].Fence != e.Fence {
		return false
	}
	_, final := q.Find(e.Task)
	return final
}
