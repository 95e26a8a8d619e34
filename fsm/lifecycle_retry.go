package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// This file has the transitions of a manual retry.

// retryTask starts the next generation of a Dead or Cancelled task, either immediately or after its
// parents and its start time. The fences of earlier generations stay in the task's history.
func (m *Machine) retryTask(q *queueState, old *Task, opts retryOptions) {
	t := *old
	resetForManualRetry(&t, m.now)
	if t.AfterKill != 0 || t.Spared {
		q.editOptions(&t, func(o *Options) { o.AfterKill, o.Spared = 0, false })
	}
	// Retrying a task that has never started undoes its cancellation, so its times still apply.
	if old.Attempts == 0 && (opts.change == nil || !changesStart(opts.change)) && m.atLevel(feature.KeptTimes) {
		t.EligibleAt = max(old.EligibleAt, m.now)
		if old.ExpiresAt > m.now {
			t.ExpiresAt = old.ExpiresAt
		}
	}
	m.prepareStepsForRetry(q, &t, opts)
	opts.waitsForGroupLimit = opts.waitsForGroupLimit || m.retryMustWaitForOtherRuns(old) || m.childTasks.retriedChildMustWait(old)
	if opts.waitsForGroupLimit {
		t.EditExtras().Waiting = true
	}
	if opts.waitsForGroupLimit || (!opts.ignoreDependencies && m.waitForParentsAgain(&t)) {
		t.State = Scheduled
	}
	m.preventRequestExpiry(&t)
	m.sweeps.removeTask(t.ID)
	m.childTasks.childrenToReconcile.Delete(t.ID)
	if t.Extras != nil && t.Extras.Batch != 0 {
		m.reopenBatch(&t)
	}
	switch {
	case t.IsBlocked():
		m.put(q, old, &t)
		m.emit(Event{Kind: TaskScheduled, Task: &t})
		if !opts.waitsForGroupLimit {
			m.waitForParents(&t)
		}
	case t.EligibleAt > m.now:
		t.State = Scheduled
		m.put(q, old, &t)
		m.emit(Event{Kind: TaskScheduled, Task: &t})
	case t.Broadcast() != nil:
		m.openBroadcast(q, old, &t, TaskReady)
	case t.Target() != nil:
		t.EditTarget().Until = m.retryTarget(q, old)
		fallthrough
	default:
		m.put(q, old, &t)
		m.emit(Event{Kind: TaskReady, Task: &t})
	}
	m.updateKeyOrderExemption(&t)
	m.maybeBeginDeadlockCheck(&t)
	m.retention.indexQueue(q)
}

// retryTarget updates a broadcast when one of its targets is retried. If the broadcast has finished
// without success, it opens again. retryTarget returns the target's new deadline.
func (m *Machine) retryTarget(q *queueState, target *Task) int64 {
	old, _ := m.tasks.Get(target.Extras.Target.Broadcast)
	t := *old
	b := t.EditBroadcast()
	b.Failed--
	until := base.AddTime(m.now, b.Patience)
	switch t.State {
	case Running:
		until = b.Until
	case Dead, Cancelled:
		b.Until = until
		resetForManualRetry(&t, m.now)
		m.sweeps.removeTask(t.ID)
		t.State = Running
		t.Attempt = &Attempt{StartedAt: m.now, Deadline: until}
		m.preventRequestExpiry(&t)
		defer m.emit(Event{Kind: TaskReady, Task: &t})
	}
	m.put(q, old, &t)
	m.retention.indexQueue(q)
	if old.State.Terminal() && !t.State.Terminal() && t.Extras.Batch != 0 {
		m.reopenBatch(&t)
	}
	return until
}

// resetForManualRetry resets t for a manual retry, which begins the task's next generation. t must be a
// modifiable copy of the stored task.
func resetForManualRetry(t *Task, now int64) {
	t.Generation++
	t.State = Ready
	t.EligibleAt = now
	t.ExpiresAt = 0
	t.FinishedAt = 0
	t.Attempts = 0
	t.Failures = 0
	t.Crashes = 0
	t.SoloCrashes = 0
	t.SetResult(&record.NoResultFields, "")
	t.ClearDeferral()
	if t.Extras != nil && len(t.Extras.Avoids) > 0 {
		t.EditExtras().Avoids = nil
	}
	if t.Extras != nil && t.Extras.HasSuccessor {
		t.EditExtras().HasSuccessor = false
	}
	if t.Extras != nil && t.Extras.TimeLimitAt != 0 {
		x := t.EditExtras()
		x.TimeLimitAt = base.AddTime(now, x.TimeLimit)
	}
}
