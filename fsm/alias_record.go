package fsm

import "github.com/taskraft/taskraft/fsm/internal/record"

// These types are documented in fsm/internal/record.
type (
	// Broadcast holds the settings and progress of a task that every matching worker runs.
	Broadcast = record.Broadcast
	// TargetsAction is an operation on all targets of a broadcast.
	TargetsAction = record.TargetsAction
	// Target holds the fields of a task that a broadcast has created for one worker.
	Target = record.Target
	// Outcome is the state machine's response to a command, or to one of its items.
	Outcome = record.Outcome
	// Class describes the capabilities that a worker needs to run a task.
	Class = record.Class
	// Label is a key and a value.
	Label = record.Label
	// State is the state of a task.
	State = record.State
	// ScheduledFor is the reason why a task is in the Scheduled state.
	ScheduledFor = record.ScheduledFor
	// ScheduledCounts has a number of tasks for each ScheduledFor.
	ScheduledCounts = record.ScheduledCounts
	// Cause is the reason why an attempt has finished or is stopping.
	Cause = record.Cause
	// Verb is the type of a worker's report on an attempt.
	Verb = record.Verb
	// Task is one unit of work.
	Task = record.Task
	// Attempt is the current attempt of a Running or Stopping task.
	Attempt = record.Attempt
	// ResultFields holds the report of a task's last attempt, and the reason for the task's state.
	ResultFields = record.ResultFields
	// EndedAttempt is an entry in a task's history of attempts.
	EndedAttempt = record.EndedAttempt
	// Superseded is a result that was rejected because the worker reported it with an expired
	// fencing token.
	Superseded = record.Superseded
	// TaskExtras holds the fields that most tasks do not use.
	TaskExtras = record.TaskExtras
	// RareExtras holds the least used of a task's optional fields: those that link it to other
	// tasks, or that have their own indexes.
	RareExtras = record.RareExtras
	// Parent is a dependency of a task.
	Parent = record.Parent
	// FanOut is the group of calls that a child task belongs to, with the number that may run at once.
	FanOut = record.FanOut
	// Options holds the settings of a task. Those that its submit omits come from its queue.
	Options = record.Options
	// StepKind distinguishes the entries of a workflow's history.
	StepKind = record.StepKind
	// StepKey identifies a step of a task, and the wait for it.
	StepKey = record.StepKey
	// Step is an entry in a workflow's history.
	Step = record.Step
	// Steps holds a workflow's recorded steps, and the timers, signals and child tasks that it
	// still waits for.
	Steps = record.Steps
	// Redo names the steps that a manual retry runs again.
	Redo = record.Redo
	// SagaState says whether a workflow has work to undo when it is cancelled.
	SagaState = record.SagaState
	// Trace is the trace that a task belongs to.
	Trace = record.Trace
	// Wait is a sleep, signal or child task that a workflow waits for.
	Wait = record.Wait
	// Amount is a quantity of a named resource, which a task requests or a worker offers.
	Amount = record.Amount
	// GPUs is a set of a session's GPUs.
	GPUs = record.GPUs
)

// These constants are documented in fsm/internal/record.
const (
	ActionNone   = record.ActionNone
	ActionCancel = record.ActionCancel
	ActionRetry  = record.ActionRetry

	OutcomeNone       = record.OutcomeNone
	Accepted          = record.Accepted
	Duplicate         = record.Duplicate
	Conflict          = record.Conflict
	StaleTimedOut     = record.StaleTimedOut
	StaleReassigned   = record.StaleReassigned
	AlreadyTerminal   = record.AlreadyTerminal
	TaskCancelled     = record.TaskCancelled
	Forgotten         = record.Forgotten
	UnknownTask       = record.UnknownTask
	Existing          = record.Existing
	RequestIDConflict = record.RequestIDConflict
	RequestIDsFull    = record.RequestIDsFull
	QueuesFull        = record.QueuesFull
	CallForgotten     = record.CallForgotten
	CallsFull         = record.CallsFull
	NoSession         = record.NoSession
	WorkerIDInUse     = record.WorkerIDInUse
	BootReplaced      = record.BootReplaced
	NotTerminal       = record.NotTerminal
	NoQueue           = record.NoQueue
	LevelRefused      = record.LevelRefused
	NoParent          = record.NoParent
	DependencyCycle   = record.DependencyCycle
	NoBatch           = record.NoBatch
	BatchFull         = record.BatchFull
	BatchesFull       = record.BatchesFull
	StagingFull       = record.StagingFull
	RetriesFull       = record.RetriesFull
	NoSchedule        = record.NoSchedule
	ScheduleExists    = record.ScheduleExists
	ScheduleTaken     = record.ScheduleTaken
	SchedulesFull     = record.SchedulesFull
	ScheduleBusy      = record.ScheduleBusy
	FireStale         = record.FireStale
	FireRefused       = record.FireRefused
	QueueFull         = record.QueueFull
	UniqueKeyTaken    = record.UniqueKeyTaken
	TaskAwaited       = record.TaskAwaited
	BatchUnfinished   = record.BatchUnfinished
	SweepsFull        = record.SweepsFull
	NoSweep           = record.NoSweep
	NoWorker          = record.NoWorker
	WorkerBusy        = record.WorkerBusy
	PushesFull        = record.PushesFull
	QueueInUse        = record.QueueInUse
	ParentFailed      = record.ParentFailed
	TokenChanged      = record.TokenChanged
	KeyTaken          = record.KeyTaken
	OtherToken        = record.OtherToken
	NoToken           = record.NoToken
	TokenExists       = record.TokenExists
	TokensFull        = record.TokensFull
	StepsFull         = record.StepsFull
	NoHandler         = record.NoHandler
	NotWaiting        = record.NotWaiting
	Replaced          = record.Replaced
	TooLate           = record.TooLate
	AgeingShared      = record.AgeingShared
	WeightsFull       = record.WeightsFull
	CallReused        = record.CallReused
	NotPermitted      = record.NotPermitted
	NoStep            = record.NoStep
	Abandoned         = record.Abandoned
	Outdated          = record.Outdated
	NotChangeable     = record.NotChangeable
	OrderedPerKey     = record.OrderedPerKey
	Deferred          = record.Deferred
	CallbackQueueFull = record.CallbackQueueFull
	UntrustedSteps    = record.UntrustedSteps
	UntrustedSignal   = record.UntrustedSignal
	BacklogTooLarge   = record.BacklogTooLarge
	SignalPending     = record.SignalPending
	NoIssuer          = record.NoIssuer
	IssuerChanged     = record.IssuerChanged
	IssuersFull       = record.IssuersFull
	NoBlob            = record.NoBlob
	BlobsFull         = record.BlobsFull
	ResultGone        = record.ResultGone
	KeyHolderDead     = record.KeyHolderDead
	KeyAmbiguous      = record.KeyAmbiguous
	NeverRuns         = record.NeverRuns
	StepsRecorded     = record.StepsRecorded
	ScheduleDeclared  = record.ScheduleDeclared

	NoSaga        = record.NoSaga
	SagaOpen      = record.SagaOpen
	SagaCancelled = record.SagaCancelled
	SagaExpired   = record.SagaExpired

	Scheduled = record.Scheduled
	Ready     = record.Ready
	Running   = record.Running
	Stopping  = record.Stopping
	Succeeded = record.Succeeded
	Dead      = record.Dead
	Cancelled = record.Cancelled

	CauseNone      = record.CauseNone
	CauseCompleted = record.CauseCompleted
	CauseFailed    = record.CauseFailed
	CauseSnoozed   = record.CauseSnoozed
	CauseReleased  = record.CauseReleased
	CauseTimedOut  = record.CauseTimedOut
	CauseExpired   = record.CauseExpired
	CauseTakenOver = record.CauseTakenOver
	CauseClosed    = record.CauseClosed
	CauseCancelled = record.CauseCancelled
	CauseRemoved   = record.CauseRemoved
	CauseCannot    = record.CauseCannot
	CauseUnwell    = record.CauseUnwell
	CauseLeft      = record.CauseLeft
	CauseRevoked   = record.CauseRevoked
	CauseParked    = record.CauseParked

	VerbNone     = record.VerbNone
	VerbComplete = record.VerbComplete
	VerbFail     = record.VerbFail
	VerbRelease  = record.VerbRelease

	StepRun     = record.StepRun
	StepSleep   = record.StepSleep
	StepSignal  = record.StepSignal
	StepCall    = record.StepCall
	StepFailure = record.StepFailure
	StepBackoff = record.StepBackoff
	StepRestart = record.StepRestart
	// StepValue is a value that the handler has published.
	StepValue = record.StepValue
	// StepAnswer is the handler's answer to a signal.
	StepAnswer = record.StepAnswer
)

// GroupID returns the ID of the group of dead letters with this queue, kind and error title.
func GroupID(queue, kind, title string) uint64 { return record.GroupID(queue, kind, title) }

// GroupMayHaveStatus reports whether a group id can be that of an error with a status code.
func GroupMayHaveStatus(id uint64) bool { return record.GroupMayHaveStatus(id) }

// The reasons why a task is Scheduled.
const (
	ForDelay    = record.ForDelay
	ForRetry    = record.ForRetry
	ForSnooze   = record.ForSnooze
	ForParents  = record.ForParents
	ForWorkflow = record.ForWorkflow
)

// Verdict records what the sender of a request was told.
type Verdict = record.Verdict

// The verdicts.
const (
	NoVerdict       = record.NoVerdict
	VerdictAnswered = record.VerdictAnswered
	VerdictRejected = record.VerdictRejected
	VerdictReleased = record.VerdictReleased
)

// KeyScope is the queue and kind that a unique key or an idempotency key belongs to.
type KeyScope = record.KeyScope

// KeyQuery selects the tasks that were submitted with a unique key.
type KeyQuery = record.KeyQuery

// The bits of Options.Defaults.
const (
	UnsetMaxAttempts = record.UnsetMaxAttempts
	UnsetBackoffBase = record.UnsetBackoffBase
	UnsetBackoffMax  = record.UnsetBackoffMax
	UnsetTimeout     = record.UnsetTimeout
)

// CancellationKey identifies the signal that tells a handler to compensate.
var CancellationKey = record.CancellationKey
