package fsm

// ValueQuery selects a published value of a task, or one of its answers.
type ValueQuery struct {
	Name      string
	After     uint32 // a value must have another version: a higher one, or after a restore a lower one
	RequestID string // if set, the query is for the answer to this request
}

// Find returns the step that q selects. If there is none, final says whether none can follow, short of a retry.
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
	case request == nil: // a restart may have dropped it
		return nil, t.State.Terminal() || hasSignal(s, q.Name, q.RequestID)
	case request.Kind == StepAnswer:
		return request, true
	}
	return nil, t.State.Terminal() || request.Answered
}

// IsEndedBy reports whether Find is final after an event of an unfinished task. Unlike Find, it searches the history
// only after a restart.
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
