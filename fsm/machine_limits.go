package fsm

// Limits of the table. They are part of the state machine: every master has the
// same, whatever its configuration. Durations are nanoseconds, sizes bytes.
const (
	MaxResult         = 1 << 20
	MaxBatch          = 1000 // tasks in one atomic submit
	MaxTransitions    = 4096 // per applied entry; larger work goes on in ticks
	MaxQueues         = 100_000
	MaxRearranged     = 100_000    // tasks of a queue whose ordering changes, or keys of one whose sharing does
	MaxNamedQueues    = 1000       // whose counters monitoring shows by name
	MaxSlots          = 4096       // per session
	MaxRequestIDs     = 20_000_000 // at levels 4 and 5
	MaxWeights        = 1000       // keys of a queue with a weight of their own, and with a limit of their own
	MaxWeight         = 1000
	MaxPushes         = 10_000 // addresses of workers that the leader dials
	MaxIssuers        = 8
	MaxLogins         = 8 // live secrets of one person
	MaxCallsPerClient = 1024
	KeepSuperseded    = 4
	MaxSuperseded     = 4 << 10 // bytes kept of a superseded result
	MaxError          = 4 << 10 // bytes kept of an error
	MaxRetiredBoots   = 1024    // per worker
	MaxKinds          = 1000    // that a session names, and as many programs
	MaxRefused        = 1000    // classes that a session has refused; beyond, the oldest is forgotten
	MaxUnwell         = 5       // hand-backs in a row because a worker was unwell; the next one is a failure
	MaxBackfill       = 1000    // fire times in one command
	MaxSchedules      = 10_000  // see fitsSharedLimit
	MaxMisfires       = 1000    // that a schedule catches up

	MaxBatches     = 100_000   // at the limit the oldest finished one is dropped; see admitBatch
	MaxStagedTasks = 100_000   // in one batch
	MaxStagedBytes = 256 << 20 // in all batches whose tasks have no records yet; see fitsSharedLimit
	MaxParents     = 10_000    // per task
	MaxSteps       = 20_000    // that one task records or waits for; see task_history_limits.go
	MaxStepBytes   = 2 << 20   // of their names, errors and signals
	MaxWaits       = 1000      // open waits of one task for times and signals
	MaxFollowUps   = 100       // in one completion, or with the end of one task or batch
	MaxDeadRetries = 64        // bulk retries under way
	MaxSweeps      = 16        // bulk cancellations under way; see isPrioritySweep
	KeepSweeps     = 64        // of those that are done

	// A step whose effect has happened is recorded this far beyond the limits. Workers check those
	// before they begin a step, and cannot know what arrives meanwhile.
	stepSlack             = 1000
	maxInlineHistoryBytes = MaxStepBytes + 1<<20

	// partsPerTransition is how many steps, waits or parents of a task cost as much to walk as one transition.
	partsPerTransition = 16

	maxQueuesAtLevel1     = 10_000
	maxUnpackedRequestIDs = 2_000_000

	SoloAfterCrashes = 2 // from then on a task runs alone in its session
	PoisonCrashes    = 3 // crashes while alone that make it Dead

	StopGrace     = 10 * Second
	KeepRequestID = 24 * Hour // unless its queue has an idempotency window
	KeepClient    = Hour
	KeepWorker    = 24 * Hour
	KeepBatch     = 24 * Hour   // from its end
	KeepStaging   = 10 * Minute // an open batch, from its last chunk
	KeepQueue     = 10 * Minute // that nothing uses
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
	MaxBlob            = 16<<20 + 1<<10   // with room for encryption
	BlobChunk          = 128 << 10        // half of an ordinary entry, so that small commands need not wait for the next one
	MaxStepBlobs       = 64 << 20         // of one task. Workers check it before they begin a step
	stepBlobSlack      = 4 * MaxStepBlobs // for the steps that have begun meanwhile
	DefaultBlobBytes   = 2 << 30
	minBlobChargeBytes = 16 << 10 // bounds the number of blobs, whose records are in memory

	KeepUpload            = Minute      // from its last chunk
	KeepBlob              = 10 * Minute // that a producer has uploaded, and not used
	KeepResultBlob        = Minute      // from the end of its task, even if the record is gone
	minUploadRetryTimeout = 30 * Second // how long an attempt has, at least, to repeat an upload that found no disk space
)

// Defaults of a task's options, where neither the submitter nor the queue sets them.
const (
	DefaultQueue       = "default"
	DefaultTimeout     = 5 * Minute
	DefaultMaxAttempts = 3
	DefaultBackoffBase = Second
	DefaultBackoffMax  = 10 * Minute
	DefaultRetain      = 24 * Hour
	DefaultPatience    = 10 * Minute
	DefaultRetainCount = 100_000
	DefaultRetainAll   = 1_000_000      // over all queues, or as many as one of them may keep
	DefaultRetainDead  = 14 * 24 * Hour // dead letters have the same default count and bytes as other records

	DefaultRunningPerKey = 1
)
