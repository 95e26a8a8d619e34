package record

import "github.com/taskraft/taskraft/fsm/internal/base"

// Outcome is the state machine's answer to a command, or to one of its items. A rejection is an outcome, and never a Go
// error. It is defined here because tasks store the outcomes of rejected reports.
type Outcome uint8

// The outcomes. Their numbers are stored in snapshots and in remembered calls:
// append, never reuse.
const (
	OutcomeNone     Outcome = iota
	Accepted                // done
	Duplicate               // a repeat of what was done before
	Conflict                // same fence, another verb or digest
	StaleTimedOut           // timed out, waiting to be assigned again
	StaleReassigned         // another attempt runs now
	AlreadyTerminal         // the task has ended otherwise
	TaskCancelled           // the task was cancelled
	Forgotten               // that id existed, its record is trimmed
	UnknownTask             // no such task, or a fence that this worker never had

	Existing          // submit: an earlier task with this request id or unique key
	RequestIDConflict // submit: this request id, other content
	RequestIDsFull    // submit, before level 6: MaxRequestIDs reached
	QueuesFull        // submit, set queue: MaxQueues reached, none of them idle
	CallForgotten     // a repeat whose first outcome is no longer known
	CallsFull         // more than MaxCallsPerClient calls without an answer
	NoSession         // that session does not exist (any more)
	WorkerIDInUse     // another process of this worker has a live session
	BootReplaced      // a newer process of this worker took over, permanently
	NotTerminal       // retry: the task is not DEAD or CANCELLED; delete: it has not ended
	NoQueue           // no such queue
	LevelRefused      // finalize: not every voter supports it, or it would go down

	NoParent        // submit, stage: a parent does not exist; IDs has its id in place of the item's
	DependencyCycle // submit, commit: tasks wait for each other in a cycle; IDs: their indexes
	NoBatch         // no such batch, or its record is dropped
	BatchFull       // stage: more than MaxStagedTasks
	BatchesFull     // open, submit, before level 6: MaxBatches, none of them finished
	StagingFull     // stage: open batches hold MaxStagedBytes
	RetriesFull     // retry dead: MaxDeadRetries are in progress
	NoSchedule      // no such schedule
	ScheduleExists  // set schedule: another one has that name
	SchedulesFull   // set schedule: MaxSchedules reached
	ScheduleBusy    // fire, trigger: an earlier task has not ended, and the overlap policy is skip
	FireStale       // fire: another time, version or state than the schedule's
	FireRefused     // fire: too early, or not what the misfire policy says
	QueueFull       // submit, retry, fire: the queue's limit of length is reached; commit: IDs is the index of the task
	UniqueKeyTaken  // batch, retry, fire, replace in another queue: an unfinished task has this unique key; commit: IDs are the index and that task, if it is not of the batch
	TaskAwaited     // delete: tasks still wait for it, or read its result
	BatchUnfinished // delete: its batch has tasks that have not ended
	SweepsFull      // sweep: MaxSweeps are in progress
	NoSweep         // no such sweep, or its record is dropped
	NoWorker        // no such worker
	WorkerBusy      // remove worker: it holds tasks
	PushesFull      // set push: MaxPushes reached
	QueueInUse      // delete queue: IDs are its unfinished tasks, the schedules that submit to it, its records and, if any, those that workflows read
	ParentFailed    // retry: the task would wait for a parent that has not succeeded; IDs has that parent

	TokenChanged // the caller's token was revoked or changed after its permissions were checked: nothing was done
	KeyTaken     // submit: this request id or unique key belongs to a task that the caller may not see, or not replace
	OtherToken   // the worker belongs to the holder of another token
	NoToken      // no such token
	TokenExists  // set token: another one has that name or secret, or this revision is not its last
	TokensFull   // set token: MaxTokens reached

	StepsFull // checkpoint, signal: the task has MaxSteps, or MaxStepBytes
	NoHandler // signal: a broadcast has no handler, only its targets do

	NotWaiting // kill: a worker has the task, or a broadcast its targets

	Replaced // submit: the waiting task of this unique key was replaced with this one

	TooLate // submit: its deadline has passed, and nothing was done

	AgeingShared // set queue: ageing cannot be combined with fair scheduling
	WeightsFull  // set queue: more than MaxWeights keys would have a weight

	CallReused // the call number belongs to another call: nothing was done

	NotPermitted // signal: the caller's token may not signal this task; login: no rule matches
	NoStep       // retry: the task has no step of that name
	Abandoned    // retry: the task is a child whose caller has continued without it

	Outdated      // retry: a newer task of its unique key has replaced it
	NotChangeable // update, retry with changes: the task is not waiting, or is of a sort that cannot take the change
	OrderedPerKey // set queue: an ordered queue runs one task per key

	Deferred          // checkpoint: done, except for child tasks that have no room
	CallbackQueueFull // submit, fire: the queue of a callback has no room for it
	UntrustedSteps    // move: the caller may not bring recorded steps into that queue
	UntrustedSignal   // move: the sender of one of the task's signals may not signal in that queue
	BacklogTooLarge   // set queue: more than MaxRearranged tasks or keys would have to be arranged again
	SignalPending     // complete: the task runs again, because its handler has asked to receive a signal first

	NoIssuer      // no such issuer
	IssuerChanged // set issuer: the command was made from another revision of the issuer, or has another URL
	IssuersFull   // set issuer: MaxIssuers reached

	NoBlob    // the caller has not uploaded a blob that it names, or the upload has ended
	BlobsFull // open blob: there is no room; submit, stage: the blobs exceed the whole limit

	ResultGone // retry: the task's history needs the result of a child task whose record is gone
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
