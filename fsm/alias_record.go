package fsm

import "github.com/taskraft/taskraft/fsm/internal/record"

// These types are documented in fsm/internal/record.
type (
	Broadcast     = record.Broadcast
	TargetsAction = record.TargetsAction
	Target        = record.Target
	Outcome       = record.Outcome
	Class         = record.Class
	Label         = record.Label
	State         = record.State
	Cause         = record.Cause
	Verb          = record.Verb
	Task          = record.Task
	Attempt       = record.Attempt
	ResultFields  = record.ResultFields
	EndedAttempt  = record.EndedAttempt
	Superseded    = record.Superseded
	TaskExtras    = record.TaskExtras
	RareExtras    = record.RareExtras
	Parent        = record.Parent
	FanOut        = record.FanOut
	Options       = record.Options
	StepKind      = record.StepKind
	StepKey       = record.StepKey
	Step          = record.Step
	Steps         = record.Steps
	Trace         = record.Trace
	Wait          = record.Wait
	Amount        = record.Amount
	GPUs          = record.GPUs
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
)

// GroupID returns the ID of the group of dead letters with this queue, kind and error title.
func GroupID(queue, kind, title string) uint64 { return record.GroupID(queue, kind, title) }
