package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// retryInBulk retries one task of a bulk retry, and reports whether the task will run again.
// deadRetry describes a bulk retry of dead letters, and is nil for a bulk retry by filter.
//
// fullQueues lists the ordered queues in which the bulk retry has skipped a task because the queue
// was full. All later tasks for those queues are skipped too, because they would overtake that task
// (S27).
func (m *Machine) retryInBulk(t *Task, opts retryOptions, deadRetry *fsmpb.DeadRetry, fullQueues *[]string) bool {
	if m.resumesWithCaller(t, deadRetry) {
		m.workBudget--
		return opts.change == nil || m.changeChildAwaitingRetry(t, opts)
	}
	name := destinationQueue(t, opts.change)
	if slices.Contains(*fullQueues, name) || m.isStale(t) {
		return false
	}
	o := m.retryOne(t, opts)
	m.recordFullQueue(fullQueues, name, o)
	return o == Accepted
}

// isStale reports whether t should run again only if somebody asks for it by id. That is so if its time
// to start has passed, or if a later task has had its unique key.
func (m *Machine) isStale(t *Task) bool {
	hasExpired := !t.HasStarted() && t.ExpiresAt != 0 && t.ExpiresAt <= m.now
	return (hasExpired && m.atLevel(feature.KeptTimes)) || (m.atLevel(feature.Successors) && m.hasSuccessor(t))
}

// changeChildAwaitingRetry applies a change to a finished child task that will be retried when its
// calling workflow starts again. It reports whether the change was allowed. A full queue does not
// prevent the change, because the child's retry then waits for capacity.
func (m *Machine) changeChildAwaitingRetry(t *Task, opts retryOptions) bool {
	if o := m.retryOutcomeWith(t, opts); o != Accepted && o != QueueFull {
		return false
	}
	// End the child's wait for capacity, because the change may move it out of the full queue.
	if t.Deferral() != nil {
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

// resumesWithCaller reports whether a bulk retry can skip the child task t, because it also retries
// a workflow that has started t, directly or indirectly. That workflow retries t when it runs. If t
// were retried by itself, it would bypass the workflow's position in an ordered queue (S27), and
// the concurrency limit of its group (S37).
//
// A bulk retry by filter retries workflows before their children. A bulk retry of dead letters may
// reach a workflow later, so a workflow also counts as retried if deadRetry selects it.
func (m *Machine) resumesWithCaller(t *Task, deadRetry *fsmpb.DeadRetry) bool {
	if !m.atLevel(feature.Cascades) || (t.State != Dead && t.State != Cancelled) || m.isAbandoned(t, nil) {
		return false
	}
	for t.IsChild() {
		t, _ = m.tasks.Get(t.Extras.Follows)
		if t.Unfinished() {
			return t.Attempts == 0
		}
		if deadRetry != nil && t.State == Dead && t.FinishedAt <= deadRetry.Until {
			key, _ := m.deadLetters.groupOfTask.Get(t.ID)
			if g, _ := m.deadLetters.groups.Get(key); g.matches(key, deadRetry.What) {
				return true
			}
		}
	}
	return false
}

// BulkRetryCovers reports whether a bulk retry that has begun at the time start applies to the archived task t.
// It does if only a limit on counts or bytes has removed t from the state, and t is not stale.
func (m *Machine) BulkRetryCovers(t *Task, start int64) bool {
	return t.FinishedAt <= start && m.RetentionEnd(t, nil) > start && !m.isStale(t)
}

// RetentionEnd returns when the finished task t reaches its age limit, after a change of its queue's
// settings, which may be nil.
func (m *Machine) RetentionEnd(t *Task, change *fsmpb.SetQueue) int64 {
	settings := new(fsmpb.QueueSettings)
	if q := m.queueStates[t.Queue]; q != nil {
		settings = q.rec.settings
	}
	if change != nil {
		settings = mergeSettings(settings, change.GetSettings(), change.GetUnset())
	}
	return base.AddTime(t.FinishedAt, m.retentionPolicyFor(settings).ageLimit(t.Options, classifyFinish(t)))
}

// MatchingIDs returns the IDs of the tasks that match a filter, in ascending order. It reads no task.
func (m *Machine) MatchingIDs(f *fsmpb.TaskFilter) []uint64 {
	s := m.buildQuery(f)
	return slices.Collect(s.IDs().From(0))
}

// HasPendingRetries reports whether ticks have to continue a bulk retry, or a retry of dependents.
func (m *Machine) HasPendingRetries() bool {
	isRetry := func(id uint64) bool { return m.Sweep(id).Action == SweepRetry }
	return m.deadLetters.hasWork() || m.dependencies.retryCursorByParent.Len() > 0 || slices.ContainsFunc(m.sweeps.unfinishedIDs, isRetry)
}
