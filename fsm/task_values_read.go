package fsm

// ValueQuery selects a published value of a task, or one of its answers.
type ValueQuery struct {
	Name string
	// After excludes the value with this version. Any other version matches: usually a higher one,
	// but after a restore possibly a lower one.
	After     uint32
	RequestID string // if set, the query is for the answer to this request
}

// Find returns the step that q selects. If there is none, final reports whether none can appear
// unless the task is retried.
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

// IsEndedBy reports whether a client can stop waiting for q after this event of an unfinished task.
// That is the case if Find would now return a step, or report that none can appear. It is cheaper
// than Find, because it searches the history only after a restart of the workflow.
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
