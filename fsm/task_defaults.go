package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// A task takes most defaults once, at its submit. The parts of its retry policy that it has not set
// are read from its queue again whenever an attempt starts. An operator can therefore save a backlog
// during an outage, and a worker still knows whether its attempt is the last one.

func (m *Machine) backoffMax(spec *fsmpb.TaskSpec, settings *fsmpb.QueueSettings) int64 {
	if spec.BackoffMax == nil && m.atLevel(feature.QueueRetries) {
		return defaultBackoffMax(spec.BackoffBase, settings)
	}
	return firstSet(spec.BackoffMax, settings.BackoffMax, DefaultBackoffMax)
}

func (m *Machine) defaultTimeout(spec *fsmpb.TaskSpec) int64 {
	if spec.GetBroadcast() != nil || !m.atLevel(feature.LongTimeouts) {
		return shortDefaultTimeout
	}
	return DefaultTimeout
}

// defaultBackoffMax returns the longest retry delay of a task that has not set one. ownBase is the task's
// own first delay, or nil. A first delay is not cut short by a longest delay that was chosen without it.
func defaultBackoffMax(ownBase *int64, settings *fsmpb.QueueSettings) int64 {
	if settings.BackoffMax != nil {
		return max(*settings.BackoffMax, firstSet(ownBase, nil, 0))
	}
	return max(DefaultBackoffMax, firstSet(ownBase, settings.BackoffBase, 0))
}

// unsetOptions returns the Options.Defaults of a new task. A broadcast has none, because its targets
// share its options.
func (m *Machine) unsetOptions(spec *fsmpb.TaskSpec, settings *fsmpb.QueueSettings) (unset record.Defaults) {
	if spec.GetBroadcast() != nil || !m.atLevel(feature.QueueRetries) {
		return 0
	}
	if spec.MaxAttempts == nil {
		unset |= UnsetMaxAttempts
	}
	if spec.BackoffBase == nil {
		unset |= UnsetBackoffBase
	}
	if spec.BackoffMax == nil {
		unset |= UnsetBackoffMax
	}
	if spec.Timeout == nil && settings.Timeout == nil {
		unset |= UnsetTimeout
	}
	return unset
}

// HasDefaultTimeout reports whether neither t nor its queue has set t's timeout.
func HasDefaultTimeout(t *Task) bool { return t.Defaults&UnsetTimeout != 0 }

// retryPolicy holds the options that decide whether and when a failed task runs again.
type retryPolicy struct {
	maxAttempts             uint32
	backoffBase, backoffMax int64
}

// changedRetryPolicy returns the options for t's next attempt if its queue's settings give it another
// retry policy, and otherwise nil. The task keeps that attempt, however few the queue allows.
func (q *queueState) changedRetryPolicy(t *Task) *Options {
	stored := retryPolicy{t.MaxAttempts, t.BackoffBase, t.BackoffMax}
	current, settings := stored, q.rec.settings
	if t.Defaults&UnsetMaxAttempts != 0 {
		current.maxAttempts = max(firstSet(nil, settings.MaxAttempts, DefaultMaxAttempts), t.Failures+1)
	}
	ownBase := &stored.backoffBase
	if t.Defaults&UnsetBackoffBase != 0 {
		ownBase, current.backoffBase = nil, firstSet(nil, settings.BackoffBase, DefaultBackoffBase)
	}
	if t.Defaults&UnsetBackoffMax != 0 {
		current.backoffMax = defaultBackoffMax(ownBase, settings)
	}
	if current == stored {
		return nil
	}
	o := *t.Options
	o.MaxAttempts = current.maxAttempts
	o.BackoffBase, o.BackoffMax = current.backoffBase, current.backoffMax
	return &o
}

// refreshRetryPolicy gives t the retry policy for the attempt that it starts. t must be a modifiable
// copy of the stored task, which the caller then stores.
func (m *Machine) refreshRetryPolicy(q *queueState, t *Task) {
	if o := q.changedRetryPolicy(t); o != nil {
		m.changeStableFields(t, func() { t.Options = q.internOptions(*o) })
	}
}

// WithNextRetryPolicy returns t for display. A waiting task has the retry policy that its next attempt
// would get now.
func (m *Machine) WithNextRetryPolicy(t *Task) *Task {
	if t == nil || !t.IsPending() {
		return t
	}
	o := m.queueStates[t.Queue].changedRetryPolicy(t)
	if o == nil {
		return t
	}
	shown := *t
	shown.Options = o
	return &shown
}
