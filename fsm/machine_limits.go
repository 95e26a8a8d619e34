package fsm

// These limits are part of the state machine's rules, so they are the same on every master,
// whatever its configuration. Durations are in nanoseconds, and sizes in bytes.
const (
	MaxResult = 1 << 20
	MaxBatch  = 1000 // tasks in one atomic submit
	// MaxTransitions is the work budget of one log entry, counted in changes of task state. Later
	// ticks continue a job that needs more.
	MaxTransitions = 4096
	MaxQueues      = 100_000
	// MaxRearranged limits the size of a queue whose settings change in a way that rebuilds its
	// indexes. It is the maximum number of tasks for a change of Ordered, and of concurrency keys
	// for a change of Share.
	MaxRearranged  = 100_000
	MaxNamedQueues = 1000 // queues whose counters monitoring reports by name
	MaxSlots       = 4096 // per session
	// MaxRequestIDs is the maximum number of stored idempotency keys at feature levels 4 and 5.
	MaxRequestIDs = 20_000_000
	MaxWeights    = 1000 // keys of a queue that have their own weight, and likewise keys that have their own limit
	MaxWeight     = 1000
	// MaxPushes is the maximum number of push workers, which are workers that the leader dials.
	MaxPushes         = 10_000
	MaxIssuers        = 8
	MaxLogins         = 8 // valid secrets of one person
	MaxCallsPerClient = 1024
	KeepSuperseded    = 4
	// MaxSuperseded is how many bytes are kept of a result that was rejected for its expired
	// fencing token.
	MaxSuperseded = 4 << 10
	MaxError      = 4 << 10 // bytes retained of an error
	// MaxRetiredBoots is how many ids of a worker's replaced processes are remembered.
	MaxRetiredBoots = 1024
	// MaxKinds is how many task kinds a session may declare that it can run. The same limit applies
	// to the programs that it declares.
	MaxKinds = 1000
	// MaxRefused limits a session's list of the types of task (see Class) that its worker has
	// reported it cannot run. When the list is full, the oldest entry is dropped.
	MaxRefused = 1000
	// MaxUnwell is how many times in a row unhealthy workers may return a task to its queue without
	// penalty. The next return counts as a failure.
	MaxUnwell   = 5
	MaxBackfill = 1000 // fire times in one command
	// MaxSchedules is the most schedules that a single queue or token can have. It can have fewer
	// if others have schedules too. From feature level 6 on, the cluster as a whole may have up to
	// twice as many (see fitsSharedLimit).
	MaxSchedules = 10_000
	MaxMisfires  = 1000 // missed fire times that a schedule catches up on

	MaxBatches     = 100_000 // at the limit, the oldest finished batch is evicted; see admitBatch
	MaxStagedTasks = 100_000 // in one batch
	// MaxStagedBytes limits the size of the uploaded chunks of batches whose tasks have no records
	// yet. fitsSharedLimit divides it among queues and tokens.
	MaxStagedBytes = 256 << 20
	MaxParents     = 10_000  // per task
	MaxSteps       = 20_000  // steps that one task records or waits for; see task_history_limits.go
	MaxStepBytes   = 2 << 20 // the total size of a task's step names, errors and signals
	// MaxWaits is how many timers and signals one task may wait for at a time.
	MaxWaits       = 1000
	MaxFollowUps   = 100 // in one completion, or when one task or batch finishes
	MaxDeadRetries = 64  // bulk retries in progress
	// MaxSweeps is how many bulk operations on tasks (sweeps) may be in progress. Small bulk
	// cancellations are counted separately (see isPrioritySweep).
	MaxSweeps = 16
	// KeepSweeps is how many records of finished bulk operations are retained.
	KeepSweeps = 64

	// A step that has already had its effect is recorded even if it exceeds the limits, up to this
	// margin. Workers check the limits before they start a step, but cannot know what else arrives
	// while the step runs.
	stepLimitMargin       = 1000
	maxInlineHistoryBytes = MaxStepBytes + 1<<20

	// itemsScannedPerBudgetUnit is how many of a task's steps, waits or parents can be scanned for
	// one unit of an entry's work budget. One unit is the cost of one change of a task's state.
	itemsScannedPerBudgetUnit = 16

	maxQueuesAtLevel1        = 10_000
	maxRequestIDsBelowLevel4 = 2_000_000

	SoloAfterCrashes = 2 // after this many crashes, a task runs alone in its session
	PoisonCrashes    = 3 // after this many crashes while running alone, a task is Dead

	// StopGrace is how long a task may stay Stopping, unless its queue sets that time or its attempt
	// is supervised.
	StopGrace = 10 * Second
	// SupervisedStopGrace replaces StopGrace for a worker that reports the handlers that hang.
	SupervisedStopGrace = Hour

	KeepRequestID = 24 * Hour // unless the request's queue sets an idempotency window
	KeepClient    = Hour
	KeepWorker    = 24 * Hour
	KeepBatch     = 24 * Hour // after the batch finishes
	// KeepStaging is how long an uncommitted batch is kept after its last chunk arrives.
	KeepStaging = 10 * Minute
	// KeepQueue is how long a queue is kept after it becomes unused.
	KeepQueue = 10 * Minute
	// KeepPerson is how long a person's token outlives the last login.
	KeepPerson      = 90 * 24 * Hour
	SessionTTL      = 10 * Second
	PullSessionSlop = 10 * Second
	MisfireAfter    = 30 * Second // a fire time that is later than this is a misfire

	// MaxAgeing caps a queue's ageing setting, which is the waiting time that raises a task's
	// priority by 1.
	MaxAgeing      = 365 * 24 * Hour
	maxAgeingSteps = 100 // priorities beyond ±100 count as ±100 for ageing
)

// Limits of blobs.
const (
	MaxBlob = 16<<20 + 1<<10 // includes the overhead of encryption
	// BlobChunk is the size of the chunks in which a blob is uploaded. It is half the size of an
	// ordinary log entry, so that small commands fit beside a chunk and need not wait for the next
	// entry.
	BlobChunk    = 128 << 10
	MaxStepBlobs = 64 << 20 // the total size of one task's step blobs, which workers check before they start a step
	// maxStepBlobOverrunBytes is how far a task may exceed MaxStepBlobs, so that steps that started before
	// the limit was reached can still store their results.
	maxStepBlobOverrunBytes = 4 * MaxStepBlobs
	DefaultBlobBytes        = 2 << 30
	// minBlobChargeBytes is the minimum size that a blob counts towards the limit on blob storage.
	// It bounds the number of blobs, because each blob has a record in memory.
	minBlobChargeBytes = 16 << 10

	// KeepUpload is how long an unfinished upload is kept after its last chunk arrives.
	KeepUpload = Minute
	// KeepBlob is how long a blob is kept if a producer has uploaded it but not used it in a task.
	KeepBlob = 10 * Minute
	// KeepResultBlob is how long the blob of a result is kept after its task finishes, even if the
	// task's record is removed sooner.
	KeepResultBlob        = Minute
	minUploadRetryTimeout = 30 * Second // the minimum time that an attempt gets to repeat an upload that found no disk space
)

// These are the defaults of a task's options, which apply if neither the submit nor the queue sets
// them.
const (
	DefaultQueue       = "default"
	DefaultTimeout     = Hour
	DefaultMaxAttempts = 3
	DefaultBackoffBase = Second
	DefaultBackoffMax  = 10 * Minute
	DefaultRetain      = 24 * Hour
	DefaultPatience    = 10 * Minute
	DefaultRetainCount = 100_000
	DefaultRetainAll   = 1_000_000 // records over all queues, or the limit of a single queue if that is higher
	// DefaultRetainDead is the default retention period of dead letters. Their default limits on
	// count and bytes are the same as for other records.
	DefaultRetainDead = 14 * 24 * Hour

	DefaultRunningPerKey = 1

	// shortDefaultTimeout replaces DefaultTimeout below feature level 8, and for a broadcast, whose
	// sender waits twice as long for a missing worker.
	shortDefaultTimeout = 5 * Minute
)

// MaxUnserved limits the distinct unmet requirements that the API lists for a queue.
const MaxUnserved = 20
