package record

import "github.com/taskraft/taskraft/fsm/internal/base"

// Outcome is the state machine's response to a command, or to one of a command's items. A rejection
// is an outcome, and never a Go error. The type is defined here because tasks store the outcomes of
// rejected reports.
type Outcome uint8

// The outcomes. Their numbers are stored in snapshots and in remembered calls, so only append, and
// never reuse a number. A prefix such as "submit:" lists the commands that have the outcome. IDs
// refers to the field of fsm.Result.
const (
	OutcomeNone     Outcome = iota
	Accepted                // the command has taken effect
	Duplicate               // the same command has taken effect before
	Conflict                // the attempt already has a report with another verb or digest
	StaleTimedOut           // the attempt timed out, and the task waits to be assigned again
	StaleReassigned         // another attempt of the task is running
	AlreadyTerminal         // the task has already finished in another way
	TaskCancelled           // the task was cancelled
	Forgotten               // the task existed, but its record has been removed
	UnknownTask             // no such task, or this worker never had the fencing token

	Existing          // submit: an earlier task has this request id or unique key
	RequestIDConflict // submit: this request id was used with different content
	RequestIDsFull    // submit, before level 6: MaxRequestIDs is reached
	QueuesFull        // submit, set queue: MaxQueues is reached, and no queue is idle
	CallForgotten     // the call is a retry, but its first outcome is no longer known
	CallsFull         // the client already has MaxCallsPerClient unacknowledged calls
	NoSession         // the session does not exist, or no longer does
	WorkerIDInUse     // another process of this worker has a live session
	BootReplaced      // a newer process of this worker has taken over permanently
	NotTerminal       // retry: the task is not DEAD or CANCELLED; delete: the task has not finished
	NoQueue           // no such queue
	LevelRefused      // finalize: some voter does not support the level, or it is below the current level

	NoParent        // submit, stage: a parent does not exist; IDs has the parent's id instead of the item's
	DependencyCycle // submit, commit: tasks depend on each other in a cycle; IDs has their indexes
	NoBatch         // no such batch, or its record has been removed
	BatchFull       // stage: the batch would exceed MaxStagedTasks
	BatchesFull     // open, submit, before level 6: MaxBatches is reached, and no batch has finished
	StagingFull     // stage: open batches hold MaxStagedBytes
	RetriesFull     // retry dead: MaxDeadRetries retries are in progress
	NoSchedule      // no such schedule
	ScheduleExists  // set schedule: another schedule has that name
	SchedulesFull   // set schedule: MaxSchedules is reached
	ScheduleBusy    // fire, trigger: an earlier task has not finished, and the overlap policy is skip
	FireStale       // fire: the time, version or state does not match the schedule's
	FireRefused     // fire: too early, or against the misfire policy
	// submit, retry, fire, commit: the queue has reached its length limit. For a commit, IDs has
	// the index of the task
	QueueFull
	// batch, retry, fire, replace in another queue: an unfinished task has this unique key. For a
	// commit, IDs has the item's index and, unless it is in the same batch, the task with the key
	UniqueKeyTaken
	TaskAwaited     // delete: other tasks still wait for the task, or read its result
	BatchUnfinished // delete: the task's batch has unfinished tasks
	SweepsFull      // sweep: MaxSweeps bulk operations are in progress
	NoSweep         // no such bulk operation, or its record has been removed
	NoWorker        // no such worker
	WorkerBusy      // remove worker: the worker holds tasks
	PushesFull      // set push: MaxPushes is reached
	// delete queue: the queue is in use. IDs has the counts of its unfinished tasks, of the
	// schedules that submit to it, of its records and, if any, of the records that workflows read
	QueueInUse
	ParentFailed // retry: the task would wait for a parent that has not succeeded; IDs has that parent

	// the caller's token was revoked or changed after its permissions were checked, so the command
	// had no effect
	TokenChanged
	KeyTaken    // submit: this request id or unique key belongs to a task that the caller may not see, or may not replace
	OtherToken  // the worker id belongs to another token
	NoToken     // no such token
	TokenExists // set token: another token has that name or secret, or the revision is outdated
	TokensFull  // set token: MaxTokens is reached

	StepsFull // checkpoint, signal: the task has reached MaxSteps or MaxStepBytes
	NoHandler // signal: the task is a broadcast, and only its targets have handlers

	NotWaiting // kill: a worker holds the task, or the task is a broadcast with targets

	Replaced // submit: the new task has replaced the waiting task with this unique key

	TooLate // submit: the deadline has passed, so the command had no effect

	AgeingShared // set queue: ageing cannot be combined with fair scheduling
	WeightsFull  // set queue: more than MaxWeights keys would have a weight

	CallReused // the call number belongs to another call, so the command had no effect

	NotPermitted // signal: the caller's token may not signal this task; login: no rule matches
	NoStep       // retry: the task has no step of that name
	Abandoned    // retry: the task is a child whose caller has continued without it

	Outdated      // retry: a newer task with the same unique key has replaced the task
	NotChangeable // update, retry with changes: the task is not waiting, or does not support the change
	OrderedPerKey // set queue: an ordered queue can run only one task per key

	Deferred          // checkpoint: accepted, except for child tasks that must wait for capacity
	CallbackQueueFull // submit, fire: the queue of a callback is full
	UntrustedSteps    // move: the caller may not move recorded steps into that queue
	UntrustedSignal   // move: the sender of one of the task's signals may not signal in that queue
	BacklogTooLarge   // set queue: more than MaxRearranged tasks or keys would have to be rearranged
	SignalPending     // complete: the task runs again, because its handler has asked to receive a signal first

	NoIssuer      // no such issuer
	IssuerChanged // set issuer: the command is based on another revision of the issuer, or has another URL
	IssuersFull   // set issuer: MaxIssuers is reached

	NoBlob    // the caller has not uploaded a blob that it names, or the upload is no longer open
	BlobsFull // open blob: there is no space left; submit, stage: the blobs exceed the total limit

	ResultGone // retry: the task's history needs the result of a child task whose record has been removed
)

// LastOutcome is the highest Outcome that this version knows.
const LastOutcome = ResultGone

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
	"RESULT_GONE",
}

// String returns the outcome's name, as in "STALE_TIMED_OUT".
func (o Outcome) String() string { return base.EnumName(outcomeNames[:], int(o)) }
