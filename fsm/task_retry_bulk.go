package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// retryInBulk retries one task of a bulk retry, and reports whether it runs again. dead is nil for a sweep.
//
// full has the ordered queues in which the bulk retry has skipped a task for lack of room. Their later tasks are
// skipped too, because they would overtake it (S27).
func (m *Machine) retryInBulk(t *Task, opts retryOptions, dead *fsmpb.DeadRetry, full *[]string) bool {
	if m.resumesWithCaller(t, dead) {
		m.budget--
		return opts.change == nil || m.changeBeforeResume(t, opts)
	}
	name := destinationQueue(t, opts.change)
	if slices.Contains(*full, name) {
		return false
	}
	o := m.retryOne(t, opts)
	m.recordFullQueue(full, name, o)
	return o == Accepted
}

// changeBeforeResume changes a finished child that its caller will resume, and reports whether it could. A full
// queue is no obstacle, because the child waits for room then.
func (m *Machine) changeBeforeResume(t *Task, opts retryOptions) bool {
	if o := m.retryOutcomeWith(t, opts); o != Accepted && o != QueueFull {
		return false
	}
	if t.Deferral() != nil { // its line may be that of another queue now
		m.endCapacityWait(t)
		t, _ = m.tasks.Get(t.ID)
	}
	m.applyChange(t, opts.change)
	return true
}

func (m *Machine) recordFullQueue(full *[]string, queue string, o Outcome) {
	if o == QueueFull && m.atLevel(feature.Admission) && m.isOrdered(queue) {
		*full = append(slices.Clip(*full), queue)
	}
}

// resumesWithCaller reports whether a caller above t is retried too, and resumes t when it starts. By itself, t
// would run outside that caller's turn and its fan-out's limit (S27, S37). A sweep comes to callers first, but a
// retry of dead letters may still have them ahead.
func (m *Machine) resumesWithCaller(t *Task, dead *fsmpb.DeadRetry) bool {
	if !m.atLevel(feature.Cascades) || t.State != Dead && t.State != Cancelled || m.isAbandoned(t, nil) {
		return false
	}
	for t.IsChild() {
		if t, _ = m.tasks.Get(t.Extras.Follows); t.Unfinished() {
			return t.Attempts == 0
		}
		if dead != nil && t.State == Dead && t.FinishedAt <= dead.Until {
			key, _ := m.dead.groupOfTask.Get(t.ID)
			if g, _ := m.dead.groups.Get(key); g.matches(key, dead.What) {
				return true
			}
		}
	}
	return false
}
