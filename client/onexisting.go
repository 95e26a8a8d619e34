package client

import "github.com/taskraft/taskraft/rpc/taskraftv1"

// OnExisting determines what a submit does when an unfinished task has the same UniqueKey.
type OnExisting int

const (
	// Keep deduplicates: it returns the existing task and changes nothing.
	Keep OnExisting = iota
	// Replace debounces: if the existing task has never started, it gets the payload, options and
	// start time of the new submit, and keeps its id. After a burst of submits, only the last one
	// runs. If the task has started, a new task is created, and no older one of the key runs after it.
	// Below feature level 4, Replace then behaves like Keep.
	Replace
)

// fillOnExisting writes what a submit does to the task that has its unique key.
func (t *Task) fillOnExisting(s *taskraftv1.TaskSpec) {
	if t.OnExisting != Keep {
		s.OnExisting = taskraftv1.OnExisting(t.OnExisting + 1) // masters refuse what is none
	}
	s.AtLatest = duration(t.AtLatest)
}
