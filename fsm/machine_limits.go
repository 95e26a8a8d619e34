package fsm

// These limits are part of the state machine's rules, so they are the same on every master,
// whatever its configuration. Durations are in nanoseconds, and sizes in bytes.
const (
	MaxResult      = 1 << 20
	MaxBatch       = 1000 // tasks in one atomic submit
	MaxTransitions = 4096 // per entry; later ticks continue larger jobs
	MaxQueues      = 100_000
	// tasks of a queue whose Ordered setting changes, or keys of a queue whose Share setting
	// changes
	MaxRearranged     = 100_000
	MaxNamedQueues    = 1000       // queues whose counters monitoring reports by name
	MaxSlots          = 4096       // per session
	MaxRequestIDs     = 20_000_000 // at levels 4 and 5
	MaxWeights        = 1000       // keys of a queue that have their own weight, and likewise keys that have their own limit
	MaxWeight         = 1000
	MaxPushes         = 10_000 // addresses of workers that the leader dials
	MaxIssuers        = 8
	MaxLogins         = 8 // valid secrets of one person
	MaxCallsPerClient = 1024
	KeepSuperseded    = 4
	MaxSuperseded     = 4 << 10 // bytes retained of a superseded result
	MaxError          = 4 << 10 // bytes retained of an error
	MaxRetiredBoots   = 1024    // per worker
	MaxKinds          = 1000    // kinds that a session declares, and likewise programs
	MaxRefused        = 1000    // classes that a session has rejected as not runnable; the oldest is dropped first
	MaxUnwell         = 5       // consecutive hand-backs of a task by unhealthy workers; the next one counts as a failure
	MaxBackfill       = 1000    // fire times in one command
	MaxSchedules      = 10_000  // see fitsSharedLimit
	MaxMisfires       = 1000    // missed fire times that a schedule catches up on

	MaxBatches     = 100_000   // at the limit, the oldest finished batch is evicted; see admitBatch
	MaxStagedTasks = 100_000   // in one batch
	MaxStagedBytes = 256 << 20 // in all chunks whose tasks have no records yet; see fitsSharedLimit
	MaxParents     = 10_000    // per task
	MaxSteps       = 20_000    // steps that one task records or waits for; see task_history_limits.go
	MaxStepBytes   = 2 << 20   // the total size of a task's step names, errors and signals
	MaxWaits       = 1000      // open waits of one task for timers and signals
	MaxFollowUps   = 100       // in one completion, or when one task or batch finishes
	MaxDeadRetries = 64        // bulk retries in progress
	MaxSweeps      = 16        // bulk cancellations in progress; see isPrioritySweep
	KeepSweeps     = 64        // finished sweeps that are retained

	// A step that has already had its effect is recorded even if it exceeds the limits, up to this
	// margin. Workers check the limits before they start a step, but cannot know what else arrives
	// while the step runs.
	stepLimitMargin       = 1000
	maxInlineHistoryBytes = MaxStepBytes + 1<<20

	// partsPerTransition is the number of steps, waits or parents of a task whose traversal costs
	// as much as one transition.
	partsPerTransition = 16

	maxQueuesAtLevel1     = 10_000
	maxUnpackedRequestIDs = 2_000_000

	SoloAfterCrashes = 2 // after this many crashes, a task runs alone in its session
	PoisonCrashes    = 3 // after this many crashes while running alone, a task is Dead

	StopGrace     = 10 * Second
	KeepRequestID = 24 * Hour // unless the request's queue sets an idempotency window
	KeepClient    = Hour
	KeepWorker    = 24 * Hour
	KeepBatch     = 24 * Hour   // after the batch finishes
	KeepStaging   = 10 * Minute // after the last chunk of an open batch
	KeepQueue     = 10 * Minute // after the queue becomes unused
	// KeepPerson is how long a person's token outlives the last login.
	KeepPerson      = 90 * 24 * Hour
	SessionTTL      = 10 * Second
	PullSessionSlop = 10 * Second
	MisfireAfter    = 30 * Second // a fire time that is later than this is a misfire

	MaxAgeing      = 365 * 24 * Hour // per step of priority
	maxAgeingSteps = 100             // priorities beyond ±100 count as ±100 for ageing
)

// Limits of blobs.
const (
	MaxBlob          = 16<<20 + 1<<10   // includes the overhead of encryption
	BlobChunk        = 128 << 10        // half of an ordinary entry, so that small commands need not wait for the next entry
	MaxStepBlobs     = 64 << 20         // the total size of one task's step blobs, which workers check before they start a step
	stepBlobSlack    = 4 * MaxStepBlobs // a margin for steps that started before the limit was reached
	DefaultBlobBytes = 2 << 30
	// the minimum charge for a blob; it bounds the number of blobs, whose records are in memory
	minBlobChargeBytes = 16 << 10

	KeepUpload            = Minute      // after the last chunk of an unfinished upload
	KeepBlob              = 10 * Minute // for a blob that a producer has uploaded but not used
	KeepResultBlob        = Minute      // after the blob's task finishes, even if the task's record is removed
	minUploadRetryTimeout = 30 * Second // the minimum time that an attempt gets to repeat an upload that found no disk space
)

// These are the defaults of a task's options, which apply if neither the submit nor the queue sets
// them.
const (
	DefaultQueue       = "default"
	DefaultTimeout     = 5 * Minute
	DefaultMaxAttempts = 3
	DefaultBackoffBase = Second
	DefaultBackoffMax  = 10 * Minute
	DefaultRetain      = 24 * Hour
	DefaultPatience    = 10 * Minute
	DefaultRetainCount = 100_000
	DefaultRetainAll   = 1_000_000      // records over all queues, or the limit of a single queue if that is higher
	DefaultRetainDead  = 14 * 24 * Hour // dead letters have the same default limits on count and bytes as other records

	DefaultRunningPerKey = 1
)
