// Package reason lists the reasons that an API error can carry in its google.rpc.ErrorInfo. The
// masters write them, and the SDKs and the CLI read them. The package has no imports, so using it
// does not link the server into your program.
//
// Reasons are stable: they are never renamed or reused. Each comment starts with the reason's gRPC
// code, or with its HTTP status if only the HTTP API returns it. Errors with the code UNAVAILABLE or
// RESOURCE_EXHAUSTED also carry a google.rpc.RetryInfo. The comments are the source of
// docs/reference/errors.md.
package reason

// Domain is the ErrorInfo domain of every reason.
const Domain = "taskraft.dev"

// Temporary errors. Nothing was changed. The SDKs and the CLI retry these calls automatically.
const (
	// NotLeader: FAILED_PRECONDITION. Another master is the leader. Send the call to the leader,
	// whose addresses are in the metadata.
	NotLeader = "NOT_LEADER"
	// NoLeader: UNAVAILABLE. No leader is known at the moment. Retry. If the error persists, check
	// that a majority of the masters is running.
	NoLeader = "NO_LEADER"
	// Stopping: UNAVAILABLE. This master is shutting down. Try another master.
	Stopping = "STOPPING"
	// Overloaded: RESOURCE_EXHAUSTED. Too many calls are waiting, more than 256 MiB of requests are
	// in progress, or the token has reached its rate limit. Retry after the given delay.
	Overloaded = "OVERLOADED"
)

// Unknown outcome. The call may or may not have taken effect.
const (
	// OutcomeUnknown: ABORTED. Leadership was lost during the call, which may still be applied.
	// Retry with the same request id or call number, as the SDKs do.
	OutcomeUnknown = "OUTCOME_UNKNOWN"
	// CallForgotten: FAILED_PRECONDITION. A retry arrived after the outcome of the original call was
	// discarded. Check whether the original call took effect.
	CallForgotten = "CALL_FORGOTTEN"
	// Internal: INTERNAL. A bug in the master. The message has an id that also appears in the
	// master's log. Check whether the call took effect, and report the bug.
	Internal = "INTERNAL"
)

// Invalid requests. Nothing was changed, and retrying the same request does not help.
const (
	// InvalidField: INVALID_ARGUMENT. A field is invalid. Correct the fields listed in BadRequest,
	// which names the first ten. The metadata key "more" has the number of further invalid fields.
	InvalidField = "INVALID_FIELD"
	// RequestIDConflict: ALREADY_EXISTS. The request id (idempotency key) belongs to a task with
	// different content. Use a new id.
	RequestIDConflict = "REQUEST_ID_CONFLICT"
	// CallIDReused: ALREADY_EXISTS. The client id and call number belong to a different request, as
	// happens when a process is forked or a machine is cloned. Send the request again with a new
	// client id. The SDKs do that automatically.
	CallIDReused = "CALL_ID_REUSED"
	// TooLate: FAILED_PRECONDITION. The submit arrived after its `until` deadline. Submit again if
	// the task is still needed.
	TooLate = "TOO_LATE"
	// BatchTooLarge: RESOURCE_EXHAUSTED. The batch has more than 100,000 tasks. Split it into
	// several batches.
	BatchTooLarge = "BATCH_TOO_LARGE"
	// BadBackup: INVALID_ARGUMENT. The data is not a backup, is corrupted, or was written by a newer
	// version. Check the file with `taskraft snapshot verify`.
	BadBackup = "BAD_BACKUP"
)

// Authentication and permission errors. Nothing was changed. Retrying does not help, except after
// TOKEN_CHANGED and TOKEN_EXPIRED.
const (
	// TLSOnly: UNAUTHENTICATED. The cluster is locked, and the call used plaintext. Connect over TLS
	// with a token or the cluster key.
	TLSOnly = "TLS_ONLY"
	// NoClusterKey: UNAUTHENTICATED. The cluster is locked, and the caller presented neither a token
	// nor the cluster key. Provide one of them.
	NoClusterKey = "NO_CLUSTER_KEY"
	// OtherUser: UNAUTHENTICATED. The master has no cluster key, and the caller is a different
	// user. Run the client as the master's user.
	OtherUser = "OTHER_USER"
	// TokenRefused: UNAUTHENTICATED. The token is unknown, revoked, rotated, expired or corrupted;
	// it is not accepted from this address; or the call has two sets of credentials. Copy the whole
	// token again, or create a new one. The metadata key "token" has its name, if it is known.
	TokenRefused = "TOKEN_REFUSED"
	// TokenExpired: UNAUTHENTICATED. The JWT has expired, is not valid yet, or is signed with a key that
	// the masters do not have at present. Read the token file again, and retry with the same call id.
	TokenExpired = "TOKEN_EXPIRED"
	// TokenExposed: UNAUTHENTICATED. The token was sent in plaintext, where others could read it.
	// Rotate it with `taskraft token renew`.
	TokenExposed = "TOKEN_EXPOSED"
	// NoRight: PERMISSION_DENIED. Permission denied: the token lacks the required role. The message
	// lists what the token can do. Grant the role with `taskraft token allow`.
	NoRight = "NO_RIGHT"
	// TokenChanged: ABORTED. The caller's token changed repeatedly during the call. Retry the call.
	TokenChanged = "TOKEN_CHANGED"
	// KeyTaken: ALREADY_EXISTS. The request id or unique key belongs to a task that the caller is
	// not allowed to see or replace. Give your keys a unique prefix.
	KeyTaken = "KEY_TAKEN"
	// TokenExists: ALREADY_EXISTS. Another token has this name or secret, or the token was changed
	// concurrently. Check `taskraft token list`.
	TokenExists = "TOKEN_EXISTS"
	// NoTokens: FAILED_PRECONDITION. Tokens require a cluster key, and the masters have none. Start
	// them with --cluster-key-file.
	NoTokens = "NO_TOKENS"
	// ProviderFailed: FAILED_PRECONDITION. The issuer was not set, because its identity provider
	// could not be reached, or gave an unusable answer. The message has the cause.
	ProviderFailed = "PROVIDER_FAILED"
)

// Resource exhaustion. Nothing was changed. Workers can still complete their tasks.
const (
	// DiskLow: RESOURCE_EXHAUSTED. A master is low on disk space, so submits, retries, updates
	// and other new work are rejected. Free some space.
	DiskLow = "DISK_LOW"
	// MemoryLow: RESOURCE_EXHAUSTED. The leader is low on memory, so submits, retries, updates
	// and other new work are rejected. Purge queues, or give the masters more memory.
	MemoryLow = "MEMORY_LOW"
	// QueueFull: RESOURCE_EXHAUSTED. The queue has reached its --max-tasks or --max-bytes, and none
	// of the call's tasks was submitted. Retry later, or raise the limit.
	QueueFull = "QUEUE_FULL"
	// QueuesFull: RESOURCE_EXHAUSTED. The cluster has the maximum number of queues. Use a shorter
	// retention, so that unused queues are removed sooner.
	QueuesFull = "QUEUES_FULL"
	// SchedulesFull: RESOURCE_EXHAUSTED. The queue, the token or the cluster has the maximum number of
	// schedules. Delete some.
	SchedulesFull = "SCHEDULES_FULL"
	// PushesFull: RESOURCE_EXHAUSTED. The cluster has the maximum number of push workers. Remove
	// those that no longer exist.
	PushesFull = "PUSHES_FULL"
	// TokensFull: RESOURCE_EXHAUSTED. The cluster has the maximum number of tokens. Revoke some.
	TokensFull = "TOKENS_FULL"
	// IssuersFull: RESOURCE_EXHAUSTED. The cluster has the maximum number of issuers. Remove one.
	IssuersFull = "ISSUERS_FULL"
	// RequestIDsFull: RESOURCE_EXHAUSTED. Current masters do not send it.
	RequestIDsFull = "REQUEST_IDS_FULL"
	// TooManyCalls: RESOURCE_EXHAUSTED. The client has too many unacknowledged calls. Make fewer
	// concurrent calls.
	TooManyCalls = "TOO_MANY_CALLS"
	// WeightsFull: RESOURCE_EXHAUSTED. The queue has the maximum number of concurrency keys with a
	// weight, or with a limit. Set some weights to 1, or some limits to 0, which removes them.
	WeightsFull = "WEIGHTS_FULL"
	// StepsFull: RESOURCE_EXHAUSTED. The task has reached its limit on the number or size of steps or signals.
	// Send the signal again when the workflow has restarted, or record fewer or smaller steps.
	StepsFull = "STEPS_FULL"
	// BatchesFull: RESOURCE_EXHAUSTED. Current masters do not send it.
	BatchesFull = "BATCHES_FULL"
	// StagingFull: RESOURCE_EXHAUSTED. Too much data is staged in batches that are still being
	// submitted. Retry later.
	StagingFull = "STAGING_FULL"
	// BlobsFull: RESOURCE_EXHAUSTED. The queue's large values have reached its share of `cluster retention --blob-bytes`. Retry when
	// tasks have finished, delete dead letters, or raise the limit.
	BlobsFull = "BLOBS_FULL"
	// RetriesFull: RESOURCE_EXHAUSTED. The maximum number of bulk retries is in progress. Retry
	// later.
	RetriesFull = "RETRIES_FULL"
	// SweepsFull: RESOURCE_EXHAUSTED. The maximum number of bulk cancellations is in progress. Retry
	// later.
	SweepsFull = "SWEEPS_FULL"
)

// Not found. The object does not exist, or no longer does.
const (
	// TaskNotFound: NOT_FOUND. No task ever had this id, or the cluster was restored from a backup
	// that is older than the task.
	TaskNotFound = "TASK_NOT_FOUND"
	// Forgotten: NOT_FOUND. The task finished, and retention has removed its record. To keep records
	// longer, raise `retain`, the queue's retain_count and retain_bytes, or the cluster-wide limit.
	Forgotten = "FORGOTTEN"
	// ParentNotFound: NOT_FOUND. A dependency does not exist, or its record was removed. The
	// metadata has its id and the position of the dependent task.
	ParentNotFound = "PARENT_NOT_FOUND"
	// QueueNotFound: NOT_FOUND. There is no queue with this name. It was never used, or was removed
	// after it became unused.
	QueueNotFound = "QUEUE_NOT_FOUND"
	// ScheduleNotFound: NOT_FOUND. There is no schedule with this name.
	ScheduleNotFound = "SCHEDULE_NOT_FOUND"
	// BatchNotFound: NOT_FOUND. There is no batch with this id, or it finished long ago.
	BatchNotFound = "BATCH_NOT_FOUND"
	// SweepNotFound: NOT_FOUND. There is no bulk cancellation with this id, or it finished long ago.
	SweepNotFound = "SWEEP_NOT_FOUND"
	// WorkerNotFound: NOT_FOUND. No worker with this id was seen in the last 24 hours.
	WorkerNotFound = "WORKER_NOT_FOUND"
	// MemberNotFound: NOT_FOUND. There is no member with this name, or no such voter to transfer
	// leadership to.
	MemberNotFound = "MEMBER_NOT_FOUND"
	// TokenNotFound: NOT_FOUND. There is no token with this name.
	TokenNotFound = "TOKEN_NOT_FOUND"
	// IssuerNotFound: NOT_FOUND. There is no issuer with this name.
	IssuerNotFound = "ISSUER_NOT_FOUND"
	// Compacted: OUT_OF_RANGE. This master no longer retains the events at the cursor. The metadata
	// key "oldest" has the oldest log index that it retains. Continue from that index, try another
	// master, or read the current state and continue from the index of that response. If the key
	// "restored" is set, the cursor or min_index is from before a restore.
	Compacted = "COMPACTED"
)

// State conflicts. The current state does not allow the operation. Nothing was changed.
const (
	// NotTerminal: FAILED_PRECONDITION. Only finished tasks can be deleted, and only DEAD or
	// CANCELLED tasks can be retried. Check the state with `taskraft task get`.
	NotTerminal = "NOT_TERMINAL"
	// UniqueKeyTaken: ALREADY_EXISTS. Another unfinished task has the unique key. A task can replace
	// it only within the same queue. Wait for that task, or cancel it. With `unique_until` set to
	// `resolved`, the task can also be DEAD: retry or delete it. A rejected retry, and any call that a
	// DEAD task has rejected, names the task in the metadata `holder`, if the caller may see it.
	UniqueKeyTaken = "UNIQUE_KEY_TAKEN"
	// NotWaiting: FAILED_PRECONDITION. An open broadcast cannot be killed, and below feature level 8
	// neither can a running task.
	// Use `taskraft task cancel`.
	NotWaiting = "NOT_WAITING"
	// ParentFailed: FAILED_PRECONDITION. A dependency, whose id is in the metadata, has not
	// succeeded. Retry that task with its dependents, or retry this task with --at-once.
	ParentFailed = "PARENT_FAILED"
	// TaskAwaited: FAILED_PRECONDITION. Dependent tasks have not yet been notified that this task
	// finished. Delete it later.
	TaskAwaited = "TASK_AWAITED"
	// BatchUnfinished: FAILED_PRECONDITION. A task in a batch can be deleted only after the whole
	// batch has finished. Wait for the batch, or cancel it.
	BatchUnfinished = "BATCH_UNFINISHED"
	// TaskEnded: FAILED_PRECONDITION. The task has finished or is being cancelled, so it accepts no
	// signals.
	TaskEnded = "TASK_ENDED"
	// SignalTaken: ALREADY_EXISTS. Current masters do not send it.
	SignalTaken = "SIGNAL_TAKEN"
	// RequestRejected: FAILED_PRECONDITION. The task's handler has rejected the request. The metadata `error` has
	// its explanation.
	RequestRejected = "REQUEST_REJECTED"
	// NoAnswer: FAILED_PRECONDITION. The task has finished or restarted without answering the request, or no longer
	// has the answer. The metadata `state` is the task's state.
	NoAnswer = "NO_ANSWER"
	// SignalDenied: PERMISSION_DENIED. The token may not signal the task. It needs the role `signal` in
	// the task's queue.
	SignalDenied = "SIGNAL_DENIED"
	// Abandoned: FAILED_PRECONDITION. The task is the child of a workflow that no longer waits for
	// it. The workflow may have done something else instead, such as using a fallback or issuing a
	// refund. Retry the workflow with `--from` and the name of the call, or retry the child with
	// `--at-once` to run it regardless.
	Abandoned = "ABANDONED"
	// Compensated: FAILED_PRECONDITION. The workflow has run a saga's compensations, which undo
	// earlier steps. A retry from this step would treat an earlier step as done, although it may
	// have been undone. Retry from an earlier step, or with `--at-once` if the kept steps are
	// outside the saga. If a compensation has yet to succeed, first retry the workflow with all its
	// steps.
	Compensated = "COMPENSATED"
	// Outdated: FAILED_PRECONDITION. A debounced submit has replaced the task, and a retry would run the
	// older payload after the newer one. `taskraft task get` names the newer task.
	Outdated = "OUTDATED"
	// NoBlob: FAILED_PRECONDITION. The call refers to a blob that was not uploaded with the
	// caller's token, or whose upload has expired. Nothing was done. Upload the blob, and make a
	// new call.
	NoBlob = "NO_BLOB"
	// BlobGone: NOT_FOUND. The task does not have this blob. Its task may have been archived without
	// it, or the archive may have removed it for lack of room.
	BlobGone = "BLOB_GONE"
	// LargeValue: FAILED_PRECONDITION. The task's payload or result is a blob, and the client has not sent
	// the header `Taskraft-Blobs: 1`. Upgrade the SDK, or send the header and download the blob.
	LargeValue = "LARGE_VALUE"
	// AttemptEnded: FAILED_PRECONDITION. The fencing token of an upload is invalid, so the attempt must stop.
	AttemptEnded = "ATTEMPT_ENDED"
	// NotChangeable: FAILED_PRECONDITION. Only SCHEDULED and READY tasks can be updated. Broadcasts and
	// their targets cannot be changed, a suspended workflow cannot get a new start time, and a task with
	// an encrypted payload cannot move to another queue.
	NotChangeable = "NOT_CHANGEABLE"
	// NeverRuns: FAILED_PRECONDITION. The task would expire, or reach its deadline, before the new
	// start time. Choose an earlier time, or submit a new task.
	NeverRuns = "NEVER_RUNS"
	// KeyAmbiguous: FAILED_PRECONDITION. Tasks of several queues or kinds have the unique key or the request id.
	// Name the queue or the kind as well.
	KeyAmbiguous = "KEY_AMBIGUOUS"
	// StepsRecorded: FAILED_PRECONDITION. A retry gives a new payload to a workflow whose steps have
	// recorded results from the old one. Name the first step to run again with from_step (`--from`), or
	// set keep_steps (`--keep-steps`, `--from-start`).
	StepsRecorded = "STEPS_RECORDED"
	// StepNotFound: NOT_FOUND. The task has no step with the name that a retry should start from.
	// `taskraft task get` lists its steps.
	StepNotFound = "STEP_NOT_FOUND"
	// NotBroadcast: FAILED_PRECONDITION. The task is not a broadcast. Use `taskraft task get`.
	NotBroadcast = "NOT_BROADCAST"
	// NoHandler: FAILED_PRECONDITION. The task is a broadcast, which cannot receive signals. Signal
	// its targets instead.
	NoHandler = "NO_HANDLER"
	// QueueInUse: FAILED_PRECONDITION. The queue has unfinished tasks, schedules or finished
	// records. The metadata has their numbers. Use `queue purge`, `schedule delete` or `queue delete
	// --records`.
	QueueInUse = "QUEUE_IN_USE"
	// AgeingShared: FAILED_PRECONDITION. A queue cannot use both ageing and fair scheduling. Use
	// `queue set --unset ageing` or `queue set --unset share`.
	AgeingShared = "AGEING_SHARED"
	// OrderedPerKey: FAILED_PRECONDITION. An ordered queue runs one task of each key at a time. Use
	// `queue set --unset max-running-per-key` or `queue set --unset ordered`.
	OrderedPerKey = "ORDERED_PER_KEY"
	// BacklogTooLarge: FAILED_PRECONDITION. The queue has too many tasks to change `--ordered`, or too many
	// concurrency keys to change `--share`. Let it drain, or move its tasks to a new queue with that setting.
	BacklogTooLarge = "BACKLOG_TOO_LARGE"
	// ScheduleExists: ALREADY_EXISTS. A schedule with this name has a different definition. Use
	// --replace, or choose another name. An application cannot declare the name of a schedule that
	// belongs to another application or queue.
	ScheduleExists = "SCHEDULE_EXISTS"
	// ScheduleBusy: FAILED_PRECONDITION. The schedule's previous task has not finished, and its
	// overlap policy is skip. Wait for that task, whose id is in the metadata.
	ScheduleBusy = "SCHEDULE_BUSY"
	// WorkerBusy: FAILED_PRECONDITION. The worker has running tasks. Run `taskraft worker drain`
	// with --wait first, or remove it with --force.
	WorkerBusy = "WORKER_BUSY"
)

// Cluster administration errors. The change is not safe or not possible. Nothing was changed.
const (
	// MemberExists: ALREADY_EXISTS. The new master's name or address belongs to a member, or the
	// member to be replaced is still alive.
	MemberExists = "MEMBER_EXISTS"
	// MemberUnreachable: FAILED_PRECONDITION. The leader cannot reach the new master's Raft address.
	// Check its --advertise-raft.
	MemberUnreachable = "MEMBER_UNREACHABLE"
	// MemberRefused: FAILED_PRECONDITION. The new master already has data, belongs to another
	// cluster, or is too old for the cluster's feature level.
	MemberRefused = "MEMBER_REFUSED"
	// ChangeUnderWay: FAILED_PRECONDITION. Another membership change is in progress, or a new member
	// is not yet a voter or is still copying history. Make one change at a time.
	ChangeUnderWay = "CHANGE_UNDER_WAY"
	// QuorumAtRisk: FAILED_PRECONDITION. Without this member, too few voters would be reachable for
	// a quorum. Restart or add a master first.
	QuorumAtRisk = "QUORUM_AT_RISK"
	// NoSuccessor: FAILED_PRECONDITION. No other voter can take over leadership at the moment. Run
	// `taskraft cluster health`.
	NoSuccessor = "NO_SUCCESSOR"
	// LevelRefused: FAILED_PRECONDITION. The feature level cannot be changed, because a master is
	// too old or unreachable, or the level would go down. Or the call needs a higher level. Run
	// `taskraft cluster finalize`.
	LevelRefused = "LEVEL_REFUSED"
	// LockRefused: FAILED_PRECONDITION. The cluster cannot be locked or unlocked, because a master
	// is unreachable, has no cluster key, is not allowed to use plaintext, or has not applied the
	// change yet.
	LockRefused = "LOCK_REFUSED"
	// NotEmpty: FAILED_PRECONDITION. A backup can be restored only into a cluster that has never
	// been used. Form a new cluster.
	NotEmpty = "NOT_EMPTY"
)

// Worker errors. These errors concern a worker's identity and session. worker.Run handles
// NO_SESSION, STREAM_REPLACED and SLOW_CONSUMER automatically.
const (
	// WorkerIDInUse: ALREADY_EXISTS. Another live process is using this worker id. Choose another
	// id, or stop that process.
	WorkerIDInUse = "WORKER_ID_IN_USE"
	// OtherToken: PERMISSION_DENIED. The worker id belongs to another token. Choose another id.
	OtherToken = "OTHER_TOKEN"
	// BootReplaced: FAILED_PRECONDITION. A newer process has replaced this worker, or an operator
	// removed it. This process must exit.
	BootReplaced = "BOOT_REPLACED"
	// NoSession: FAILED_PRECONDITION. The worker has no session. Attach, or request a task, again.
	NoSession = "NO_SESSION"
	// StreamReplaced: ABORTED. A newer stream from the same process has taken over. No action is
	// needed.
	StreamReplaced = "STREAM_REPLACED"
	// SlowConsumer: RESOURCE_EXHAUSTED. The worker did not read its stream. Attach again. Nothing is
	// lost.
	SlowConsumer = "SLOW_CONSUMER"
)

// HTTP errors. Only the HTTP API returns these errors. Nothing was changed.
const (
	// MalformedRequest: 400. The body, a parameter or a header cannot be parsed. The detail says
	// where.
	MalformedRequest = "MALFORMED_REQUEST"
	// CrossOrigin: 403. The request came from a web page of another origin.
	CrossOrigin = "CROSS_ORIGIN"
	// NoRoute: 404. There is no such path.
	NoRoute = "NO_ROUTE"
	// MethodNotAllowed: 405. The path does not support this method. The Allow header lists the
	// supported methods.
	MethodNotAllowed = "METHOD_NOT_ALLOWED"
	// SlowRequest: 408. The body did not arrive in time.
	SlowRequest = "SLOW_REQUEST"
	// BodyTooLarge: 413. The body exceeds the size limit.
	BodyTooLarge = "BODY_TOO_LARGE"
	// UnsupportedMedia: 415. The body must be uncompressed application/json.
	UnsupportedMedia = "UNSUPPORTED_MEDIA"
	// WrongHost: 421. The Host header is not a name of this master. Add the name with --http-host.
	WrongHost = "WRONG_HOST"
)

// MetaOldest is the metadata key of Compacted: an entry's index, decimal.
const MetaOldest = "oldest"

// MetaRestored is a metadata key of Compacted. It is "true" if the position is from before a restore.
const MetaRestored = "restored"

// The metadata keys of NotLeader.
const (
	MetaLeader     = "leader"      // name; absent or empty when unknown
	MetaLeaderGRPC = "leader_grpc" // host:port
	MetaLeaderHTTP = "leader_http" // host:port
	MetaTerm       = "term"        // decimal
	MetaCluster    = "cluster_id"  // of the answering master
	MetaMasters    = "masters"     // every master's gRPC address, comma separated
)

// MetaRecord is a metadata key of [Forgotten]. It is set if the master knows what became of the task's record.
const MetaRecord = "record"

// The values of [MetaRecord].
const (
	// RecordArchived means that the task's record is in the archive. It can be read there, but the
	// call needs more than the archive has, such as the task's result.
	RecordArchived = "archived"
	RecordDeleted  = "deleted"
)
