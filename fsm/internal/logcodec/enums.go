package logcodec

import "github.com/taskraft/taskraft/fsm/internal/base"

// HandbackReason is why a worker releases a task without finishing it.
type HandbackReason uint8

// The reasons for which a worker returns an unfinished task to its queue. Their numbers are stored
// in the log, so only append, and never reuse a number.
const (
	HandbackStopped HandbackReason = iota // the worker is stopping, or has no free slot
	// HandbackCannotRun means that the worker lacks a capability that the task needs, such as a
	// handler for its kind. Its session gets no more tasks that need the same capabilities.
	HandbackCannotRun
	HandbackUnwell // the worker is out of memory, processes, file descriptors or disk space
)

const lastHandbackReason = HandbackUnwell

// SweepAction is what a bulk operation (a sweep) does to the tasks that match its filter.
type SweepAction uint8

// The actions of a bulk operation. Their numbers are stored in the log and in snapshots.
const (
	SweepCancel SweepAction = iota
	SweepUpdate
	SweepRetry
)

// String returns the action's name, as in "retry".
func (a SweepAction) String() string {
	return base.EnumName([]string{"cancel", "update", "retry"}, int(a))
}

// HoldReason is why tasks cannot start, or why child tasks are not created yet.
type HoldReason uint8

// The reasons for which tasks are held back. Their numbers are stored in the log, so only append,
// and never reuse a number.
const (
	NotHeld HoldReason = iota
	HeldByPause
	HeldByConcurrency // the queue has reached max_running
	HeldByRate        // the queue has reached its rate limit
	// These two reasons mean that one concurrency key has reached its concurrency limit or its rate
	// limit. The tasks of other keys can still start.
	HeldByKeyConcurrency
	HeldByKeyRate

	// The next four constants are the reasons for which the creation of a workflow's child tasks is
	// postponed (fsm/task_deferral.go). HeldByDisk and HeldByMemory mean low disk space and low
	// memory. Those two can also keep a queue from starting its tasks (fsm/queue_growth.go).
	HeldByLength // the child tasks' queue is full
	HeldByDisk
	HeldByMemory
	HeldByTokenRate

	// HeldByBlobs means that the queue uses more than its share of the cluster's storage for large
	// values (blobs). The queue then delays the start of new tasks, but not of workflows that have
	// already started (fsm/queue_starts.go).
	HeldByBlobs

	// These two reasons mean that a handler holds its queue or its concurrency key
	// (fsm/queue_hold.go). They never appear in the log.
	HeldByHandler
	HeldByKeyHandler

	// These two reasons mean that a kind has reached a limit that sessions announce (fsm/kind_limit.go).
	// They never appear in the log.
	HeldByKindConcurrency
	HeldByKindRate
)

// lastHoldReason is the highest HoldReason that a log entry can have.
const lastHoldReason = HeldByBlobs

var holdReasonNames = [...]string{
	"", "paused", "concurrency", "rate", "key_concurrency", "key_rate", "queue_full", "disk_low", "memory_low", "token_rate", "blobs_full",
	"handler", "key_handler", "kind_concurrency", "kind_rate",
}

// String returns the reason's name, as in "rate". It returns "" for NotHeld.
func (h HoldReason) String() string { return base.EnumName(holdReasonNames[:], int(h)) }

// HoldScope selects the other tasks that a snooze keeps from starting.
type HoldScope uint8

// The scopes of a hold. Their numbers are stored in the log.
const (
	HoldNothing HoldScope = iota
	HoldQueue
	HoldKey // the tasks of the same queue and concurrency key
)

// Ordering is a queue's setting for the order within a concurrency key.
type Ordering uint8

// The orderings. Their numbers are stored in the log and in snapshots.
const (
	Unordered Ordering = iota
	// Ordered runs the tasks of a concurrency key in order, and continues with the next task if one
	// becomes Dead.
	Ordered
	// OrderedStrictly is like Ordered, but a Dead task blocks the later tasks of its concurrency
	// key.
	OrderedStrictly
)

// String returns the setting's value, as in "strict".
func (o Ordering) String() string { return base.EnumName([]string{"off", "on", "strict"}, int(o)) }

// Archiving is a queue's setting for which of its tasks are archived. Its numbers are stored in the
// log.
type Archiving uint8

// The archiving settings.
const (
	ArchiveAll    Archiving = iota
	ArchiveFailed           // archive only Dead and Cancelled tasks
	ArchiveNone
)

// Misfire is a schedule's policy for fire times that are more than fsm.MisfireAfter late because
// the cluster had no leader.
type Misfire uint8

// The misfire policies. Their numbers are stored in the log, so only append, and never reuse a
// number.
const (
	// MisfireLast submits one task, for the latest of the missed fire times. It submits none if a
	// later fire time is on schedule.
	MisfireLast Misfire = iota
	MisfireSkip         // submit no task for a missed fire time
	// MisfireAll submits a task for each missed fire time, but only for the latest fsm.MaxMisfires
	// of them.
	MisfireAll
)

// LastMisfire is the highest Misfire that this version knows.
const LastMisfire = MisfireAll

// Overlap is a schedule's policy for a fire time at which one of its earlier tasks has not
// finished.
type Overlap uint8

// The overlap policies. Their numbers are stored in the log, so only append, and never reuse a
// number.
const (
	OverlapAllow Overlap = iota
	OverlapSkip          // the fire time is skipped
	// OverlapCancelOld cancels the earlier tasks. From feature level 4 on, the new task waits until
	// they have stopped.
	OverlapCancelOld
	// OverlapQueue makes the new task wait until the earlier tasks have finished. It requires
	// feature level 4.
	OverlapQueue
	// OverlapLatest is like OverlapQueue, but a fire time supersedes the earlier regular runs that
	// still wait. It requires feature level 8.
	OverlapLatest
)

// LastOverlap is the highest Overlap that this version knows.
const LastOverlap = OverlapLatest
