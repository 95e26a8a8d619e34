package record

import "github.com/taskraft/taskraft/fsm/internal/base"

// Outcome is the state machine's response to a command, or to one of a command's items. A rejection
// is an outcome, and never a Go error. The type is defined here because tasks store the outcomes of
// rejected reports.
type Outcome uint8

// The outcomes. Their numbers are stored in snapshots, and in the results that are kept to answer a
// client's retries, so only append, and never reuse a number. In the comments below, Result.IDs is
// the field of fsm.Result.
const (
	OutcomeNone Outcome = iota
	Accepted            // the command has taken effect
	Duplicate           // the same command has taken effect before
	// Conflict means that the worker has already sent a different report about this attempt.
	Conflict
	// StaleTimedOut rejects a worker's report because the attempt has timed out, and the task waits
	// to be assigned again.
	StaleTimedOut
	StaleReassigned // another attempt of the task is running
	AlreadyTerminal // the task has already finished in another way
	TaskCancelled   // the task was cancelled
	Forgotten       // the task existed, but its record has been removed
	UnknownTask     // no such task, or this worker never had the fencing token

	// Existing means that a submit created no task, because an earlier task has the same request id
	// or unique key.
	Existing
	// RequestIDConflict rejects a submit whose request id was used before with different content.
	RequestIDConflict
	// RequestIDsFull rejects a submit because MaxRequestIDs is reached. It occurs only below
	// feature level 6.
	RequestIDsFull
	// QueuesFull rejects a Submit or SetQueue that needs a new queue, because MaxQueues is reached
	// and no queue is idle.
	QueuesFull
	// CallForgotten means that a client has retried a request whose original outcome is no longer
	// stored.
	CallForgotten
	// CallsFull rejects a request because the client has not yet acknowledged the responses to
	// MaxCallsPerClient earlier requests.
	CallsFull
	NoSession     // the session does not exist, or no longer does
	WorkerIDInUse // another process of this worker has a live session
	// BootReplaced rejects a session of a worker process that may never connect again. Another
	// process has taken over its worker id, or an operator has removed the worker.
	BootReplaced
	// NotTerminal rejects the retry of a task that is neither Dead nor Cancelled, or the deletion
	// of a task that has not finished.
	NotTerminal
	NoQueue // no such queue
	// LevelRefused rejects a Finalize command, because some voter does not support the requested
	// feature level, or because that level is below the current one.
	LevelRefused

	// NoParent rejects a Submit or StageBatch in which a task depends on a task that does not
	// exist. Result.IDs has the missing task's id.
	NoParent
	// DependencyCycle rejects a Submit or CommitBatch whose tasks depend on each other in a cycle.
	// Result.IDs has the indexes of those tasks.
	DependencyCycle
	NoBatch // no such batch, or its record has been removed
	// BatchFull rejects a StageBatch command because the batch would exceed MaxStagedTasks.
	BatchFull
	// BatchesFull rejects an OpenBatch or Submit that needs a new batch, because MaxBatches is
	// reached and no batch has finished. It occurs only below feature level 6.
	BatchesFull
	// StagingFull rejects a StageBatch command because the uncommitted batches already hold
	// MaxStagedBytes.
	StagingFull
	// RetriesFull rejects a bulk retry of dead tasks, because MaxDeadRetries such retries are in
	// progress.
	RetriesFull
	NoSchedule // no such schedule
	// ScheduleExists rejects a SetSchedule command because another schedule has that name.
	ScheduleExists
	// SchedulesFull rejects a SetSchedule command because MaxSchedules is reached.
	SchedulesFull
	// ScheduleBusy means that a schedule that was due or was triggered manually has submitted no
	// task. One of its earlier tasks has not finished, and its overlap policy is skip.
	ScheduleBusy
	// FireStale rejects a command to fire a schedule, because the command's time, version or state
	// does not match the schedule's.
	FireStale
	// FireRefused rejects a command to fire a schedule, because it is too early or violates the
	// schedule's policy for missed fire times.
	FireRefused
	// QueueFull rejects a Submit, Retry, Fire or CommitBatch because the queue has reached its
	// length limit. For a CommitBatch, Result.IDs has the index of the task that does not fit.
	QueueFull
	// UniqueKeyTaken means that an unfinished task already has this unique key. It rejects a batch,
	// a retry, the firing of a schedule, or a submit that would replace a task in another queue.
	//
	// For a CommitBatch, Result.IDs has the index of the rejected task. The id of the task that has
	// the key follows, unless that task is in the same batch.
	UniqueKeyTaken
	// TaskAwaited rejects the deletion of a task that other tasks still wait for, or whose result
	// they read.
	TaskAwaited
	// BatchUnfinished rejects the deletion of a task whose batch has unfinished tasks.
	BatchUnfinished
	// SweepsFull rejects a bulk operation because MaxSweeps of them are in progress.
	SweepsFull
	NoSweep  // no such bulk operation, or its record has been removed
	NoWorker // no such worker
	// WorkerBusy rejects the removal of a worker that still holds tasks.
	WorkerBusy
	// PushesFull rejects a SetPush command, which registers the address of a worker that the leader
	// dials, because MaxPushes addresses are registered.
	PushesFull
	// QueueInUse rejects the deletion of a queue that is in use. Result.IDs has three counts: the
	// queue's unfinished tasks, the schedules that submit to it, and its finished tasks. If
	// workflows still read some of its finished tasks, their number can follow as a fourth count.
	QueueInUse
	// ParentFailed rejects the retry of a task that depends on a task that has not succeeded.
	// Result.IDs has that dependency.
	ParentFailed

	// the caller's token was revoked or changed after its permissions were checked, so the command
	// had no effect
	TokenChanged
	// KeyTaken rejects a submit whose request id or unique key belongs to a task that the caller
	// may not see, or may not replace.
	KeyTaken
	OtherToken // the worker id belongs to another token
	NoToken    // no such token
	// TokenExists rejects a SetToken command because another token has that name or secret, or
	// because the command's revision is outdated.
	TokenExists
	// TokensFull rejects a SetToken command because MaxTokens is reached.
	TokensFull

	// StepsFull rejects a new step or signal because the task's history has reached MaxSteps or
	// MaxStepBytes.
	StepsFull
	// NoHandler rejects a signal to a broadcast. Only the tasks that a broadcast creates for its
	// workers have handlers.
	NoHandler

	// NotWaiting rejects a Kill command because a worker holds the task, or because the task is a
	// broadcast that has created tasks for its workers.
	NotWaiting

	// Replaced means that a submitted task has replaced the waiting task with the same unique key.
	Replaced

	// TooLate rejects a submit whose deadline has passed. The command had no effect.
	TooLate

	// AgeingShared rejects queue settings that combine priority ageing with fair scheduling.
	AgeingShared
	// WeightsFull rejects queue settings in which more than MaxWeights keys would have a weight.
	WeightsFull

	// CallReused rejects a request because the client has already used its sequence number for a
	// different request. The command had no effect.
	CallReused

	// NotPermitted rejects a signal that the caller's token may not send to this task, or a login
	// that matches no rule of the identity provider.
	NotPermitted
	// NoStep rejects a retry from a named step, because the task has no step of that name.
	NoStep
	// Abandoned rejects the retry of a child task whose workflow has continued without it.
	Abandoned

	// Outdated rejects the retry of a task that a newer task with the same unique key has replaced.
	Outdated
	// NotChangeable rejects an update, or a retry with changes, because the task is not waiting or
	// does not support the change.
	NotChangeable
	// OrderedPerKey rejects settings that would let an ordered queue run more than one task per
	// concurrency key at a time.
	OrderedPerKey

	// Deferred means that a Checkpoint command was accepted, except for the child tasks that must
	// wait for capacity.
	Deferred
	// CallbackQueueFull rejects a submit, or the firing of a schedule, because the queue of one of
	// the task's callbacks is full.
	CallbackQueueFull
	// UntrustedSteps rejects moving a task to another queue, because the caller may not bring
	// recorded workflow steps into that queue.
	UntrustedSteps
	// UntrustedSignal rejects moving a task to another queue, because the task has a signal whose
	// sender may not send signals in that queue.
	UntrustedSignal
	// BacklogTooLarge rejects queue settings for which more than MaxRearranged tasks or keys would
	// have to be indexed again.
	BacklogTooLarge
	// SignalPending means that a worker has reported a task as complete, but the task has not
	// finished. Its handler has asked to receive any pending signal first, and there is one, so the
	// task runs again.
	SignalPending

	NoIssuer // no such issuer
	// IssuerChanged rejects an update of an identity provider, because the update is based on
	// another revision or has another URL.
	IssuerChanged
	// IssuersFull rejects a new identity provider because MaxIssuers is reached.
	IssuersFull

	NoBlob // the caller has not uploaded a blob that it names, or the upload is no longer open
	// BlobsFull rejects an upload for which there is no space left. It also rejects a Submit or
	// StageBatch whose blobs exceed the total limit.
	BlobsFull

	// ResultGone rejects the retry of a workflow whose history needs the result of a child task
	// that has been removed.
	ResultGone

	// KeyHolderDead rejects a submit, or a signal to a unique key, because a Dead task holds that
	// key until it is retried or deleted. Result.IDs has that task.
	KeyHolderDead

	// ScheduleTaken rejects an application's declaration of a schedule, because the schedule of that
	// name belongs to another application or queue.
	ScheduleTaken
	// ScheduleDeclared rejects an edit that changes the queue or kind of an application's schedule.
	ScheduleDeclared

	// KeyAmbiguous rejects a signal to a unique key that tasks of several queues or kinds have.
	KeyAmbiguous
	// NeverRuns rejects a change that sets a start time at or after the task's expiry or deadline.
	NeverRuns
	// StepsRecorded rejects a retry that changes a workflow's payload without saying which steps to keep.
	StepsRecorded
)

// LastOutcome is the highest Outcome that this version knows.
const LastOutcome = StepsRecorded

var outcomeNames = [...]string{
	"NONE", "ACCEPTED", "DUPLICATE", "CONFLICT", "STALE_TIMED_OUT", "STALE_REASSIGNED",
	"ALREADY_TERMINAL", "TASK_CANCELLED", "FORGOTTEN", "UNKNOWN_TASK",
	"EXISTING", "REQUEST_ID_CONFLICT", "REQUEST_IDS_FULL", "QUEUES_FULL", "CALL_FORGOTTEN", "CALLS_FULL",
	"NO_SESSION", "WORKER_ID_IN_USE", "BOOT_REPLACED", "NOT_TERMINAL", "NO_QUEUE", "LEVEL_REFUSED",
	"NO_PARENT", "DEPENDENCY_CYCLE", "NO_BATCH", "BATCH_FULL", "BATCHES_FULL", "STAGING_FULL", "RETRIES_FULL",
	"NO_SCHEDULE", "SCHEDULE_EXISTS", "SCHEDULES_FULL", "SCHEDULE_BUSY", "FIRE_STALE", "FIRE_REFUSED",
	"QUEUE_FULL", "UNIQUE_KEY_TAKEN", "TASK_AWAITED", "BATCH_UNFINISHED", "SWEEPS_FULL", "NO_SWEEP",
	"NO_WORKER", "WORKER_BUSY", "PUSHES_FULL", "QUEUE_IN_USE", "PARENT_FAILED",
	"TOKEN_CHANGED", "KEY_TAKEN", "OTHER_TOKEN", "NO_TOKEN", "TOKEN_EXISTS", "TOKENS_FULL",
	"STEPS_FULL", "NO_HANDLER", "NOT_WAITING", "REPLACED", "TOO_LATE", "AGEING_SHARED", "WEIGHTS_FULL",
	"CALL_REUSED", "NOT_PERMITTED", "NO_STEP", "ABANDONED",
	"OUTDATED", "NOT_CHANGEABLE", "ORDERED_PER_KEY",
	"DEFERRED", "CALLBACK_QUEUE_FULL", "UNTRUSTED_STEPS", "UNTRUSTED_SIGNAL", "BACKLOG_TOO_LARGE", "SIGNAL_PENDING",
	"NO_ISSUER", "ISSUER_CHANGED", "ISSUERS_FULL", "NO_BLOB", "BLOBS_FULL",
	"RESULT_GONE", "KEY_HOLDER_DEAD", "SCHEDULE_TAKEN", "SCHEDULE_DECLARED", "KEY_AMBIGUOUS", "NEVER_RUNS",
	"STEPS_RECORDED",
}

// String returns the outcome's name, as in "STALE_TIMED_OUT".
func (o Outcome) String() string { return base.EnumName(outcomeNames[:], int(o)) }
