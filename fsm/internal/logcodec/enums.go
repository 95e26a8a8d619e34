package logcodec

import "github.com/taskraft/taskraft/fsm/internal/base"

// HandbackReason is why a worker releases a task without finishing it.
type HandbackReason uint8

// The reasons for a release. Their numbers are stored in the log, so only append, and never reuse a
// number.
const (
	HandbackStopped   HandbackReason = iota // the worker is stopping, or has no free slot
	HandbackCannotRun                       // the worker cannot run tasks of this class, so its session gets no more of them
	HandbackUnwell                          // the worker is out of memory, processes, file descriptors or disk space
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

// The hold reasons. Their numbers are stored in the log, so only append, and never reuse a number.
const (
	NotHeld HoldReason = iota
	HeldByPause
	HeldByConcurrency // the queue has reached max_running
	HeldByRate        // the queue has reached its rate limit
	// These reasons hold only the tasks of one concurrency key.
	HeldByKeyConcurrency
	HeldByKeyRate

	// These reasons defer the child tasks of a workflow (fsm/task_deferral.go). Low disk space and
	// low memory can also hold a queue (fsm/queue_growth.go).
	HeldByLength // the child tasks' queue is full
	HeldByDisk
	HeldByMemory
	HeldByTokenRate

	HeldByBlobs // the queue's large values exceed its share; only new tasks wait (fsm/queue_starts.go)
)

const lastHoldReason = HeldByBlobs

var holdReasonNames = [...]string{"", "paused", "concurrency", "rate", "key_concurrency", "key_rate", "queue_full", "disk_low", "memory_low", "token_rate", "blobs_full"}

// String returns the reason's name, as in "rate". It returns "" for NotHeld.
func (h HoldReason) String() string { return base.EnumName(holdReasonNames[:], int(h)) }

// Ordering is a queue's setting for the order within a concurrency key.
type Ordering uint8

// The orderings. Their numbers are stored in the log and in snapshots.
const (
	Unordered       Ordering = iota
	Ordered                  // a Dead task lets the next one start
	OrderedStrictly          // a Dead task blocks its key
)

// String returns the setting's value, as in "strict".
func (o Ordering) String() string { return base.EnumName([]string{"off", "on", "strict"}, int(o)) }

// Archiving is a queue's setting for which of its tasks are archived. Its numbers are stored in the
// log.
type Archiving uint8

// The archiving settings.
const (
	ArchiveAll    Archiving = iota
	ArchiveFailed           // Dead and Cancelled tasks
	ArchiveNone
)

// Misfire is a schedule's policy for fire times that are more than fsm.MisfireAfter late because
// the cluster had no leader.
type Misfire uint8

// The misfire policies. Their numbers are stored in the log, so only append, and never reuse a
// number.
const (
	MisfireLast Misfire = iota // the newest missed time fires, unless a later time fires on schedule
	MisfireSkip                // no missed time fires
	MisfireAll                 // the newest fsm.MaxMisfires missed times fire
)

// LastMisfire is the highest Misfire that this version knows.
const LastMisfire = MisfireAll

// Overlap is a schedule's policy for a fire time at which one of its earlier tasks has not
// finished.
type Overlap uint8

// The overlap policies. Their numbers are stored in the log, so only append, and never reuse a
// number.
const (
	OverlapAllow     Overlap = iota
	OverlapSkip              // the fire time is skipped
	OverlapCancelOld         // the earlier tasks are cancelled; from level 4 on, the new task waits until they have stopped
	OverlapQueue             // the new task waits until the earlier tasks have finished (level 4)
)

// LastOverlap is the highest Overlap that this version knows.
const LastOverlap = OverlapQueue
