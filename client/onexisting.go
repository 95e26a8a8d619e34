package client

import "github.com/taskraft/taskraft/rpc/taskraftv1"

// OnExisting determines what a submit does when an unfinished task has the same UniqueKey.
type OnExisting int

const (
	// Keep deduplicates the submit: it returns the existing task and changes nothing.
	Keep OnExisting = iota
	// Replace debounces submits, so that only the last of a burst runs. If the existing task has
	// never started, it gets the payload, options and start time of the new submit, and keeps its
	// id.
	//
	// If the existing task has started, a new task is created, and no older task with the same key
	// runs after the new one.
	Replace
)

// fillOnExisting copies the OnExisting and AtLatest options of t to s.
func (t *Task) fillOnExisting(s *taskraftv1.TaskSpec) {
	if t.OnExisting != Keep {
		s.OnExisting = taskraftv1.OnExisting(t.OnExisting + 1) // the masters reject invalid values
	}
	s.AtLatest = duration(t.AtLatest)
}
