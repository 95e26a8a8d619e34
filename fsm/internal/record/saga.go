package record

// SagaState says whether a workflow has work to undo when it is cancelled (see
// fsm/task_compensation.go).
type SagaState uint8

// The states of a workflow's sagas. Their numbers are stored in snapshots.
const (
	NoSaga        SagaState = iota
	SagaOpen                // the handler is inside a saga
	SagaCancelled           // the task was cancelled inside a saga, and becomes Cancelled when it has compensated
	SagaExpired             // the task has passed its deadline inside a saga, and becomes Dead when it has compensated

	// LastSagaState is the highest SagaState that this version knows.
	LastSagaState = SagaExpired
)

// CancellationKey identifies the signal that tells a handler to compensate. A worker reports an open
// saga by waiting for this signal.
var CancellationKey = StepKey{Kind: StepSignal, Name: "saga (cancelled)"}

// MustCompensate reports whether an attempt of a task with these options may only run compensations.
func (o *Options) MustCompensate() bool { return o.Saga == SagaCancelled || o.Saga == SagaExpired }

// IsCompensating reports whether t has yet to run its compensations, or is running them.
func (t *Task) IsCompensating() bool { return t.MustCompensate() && t.Unfinished() }
