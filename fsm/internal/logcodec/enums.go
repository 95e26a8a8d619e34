package logcodec

import "github.com/taskraft/taskraft/fsm/internal/base"

// HandbackReason is why a worker releases a task without finishing it.
type HandbackReason uint8

// The reasons. Their numbers are in the log: append, never reuse.
const (
	HandbackStopped   HandbackReason = iota // the worker stops, or has no free slot
	HandbackCannotRun                       // it cannot run tasks of this class: its session gets no more of them
	HandbackUnwell                          // it lacks memory, processes, file descriptors or disk
)

const lastHandbackReason = HandbackUnwell

// SweepAction is what a bulk operation (a sweep) does to the tasks that match its filter.
type SweepAction uint8

// The actions. Their numbers are stored in the log and in snapshots.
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

// The reasons. Their numbers are stored in the log: append, never reuse.
const (
	NotHeld HoldReason = iota
	HeldByPause
	HeldByConcurrency // max_running are running
	HeldByRate        // the rate limit is reached
	// These hold only the tasks of one concurrency key.
	HeldByKeyConcurrency
	HeldByKeyRate

	// These defer the child tasks of a workflow (fsm/task_deferral.go). Disk and memory can also hold a queue (fsm/queue_growth.go).
	HeldByLength // their queue is full
	HeldByDisk
	HeldByMemory
	HeldByTokenRate

	HeldByBlobs // its large values exceed the queue's share; only new tasks wait (fsm/queue_starts.go)
)

const lastHoldReason = HeldByBlobs

var holdReasonNames = [...]string{"", "paused", "concurrency", "rate", "key_concurrency", "key_rate", "queue_full", "disk_low", "memory_low", "token_rate", "blobs_full"}

// String returns the reason's name, as in "rate"; NotHeld is empty.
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

// Archiving is a queue's choice of the tasks that are archived. The numbers are stored in the log.
type Archiving uint8

// The choices.
const (
	ArchiveAll    Archiving = iota
	ArchiveFailed           // Dead and Cancelled tasks
	ArchiveNone
)

// Misfire is the policy for fire times that are more than MisfireAfter late because no master led.
type Misfire uint8

// The misfire policies. Their numbers are stored in the log: append, never reuse.
const (
	MisfireLast Misfire = iota // the newest fires, unless a later time is on time
	MisfireSkip                // none fires
	MisfireAll                 // the newest MaxMisfires of them fire
)

// LastMisfire is the highest Misfire that this version knows.
const LastMisfire = MisfireAll

// Overlap is the policy for a fire time at which an earlier task of the schedule has not ended.
type Overlap uint8

// The overlap policies. Their numbers are stored in the log: append, never reuse.
const (
	OverlapAllow     Overlap = iota
	OverlapSkip              // the fire time is skipped
	OverlapCancelOld         // the others are cancelled; from level 4 on, its task waits until they have stopped
	OverlapQueue             // level 4: its task waits until the others have finished
)

// LastOverlap is the highest Overlap that this version knows.
const LastOverlap = OverlapQueue
