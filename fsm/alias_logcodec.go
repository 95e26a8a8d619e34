package fsm

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/logcodec"
)

// These types are documented in fsm/internal/logcodec.
type (
	// Archiving is a queue's setting for which finished tasks are archived.
	Archiving = logcodec.Archiving
	// Decoder decodes entries.
	Decoder = logcodec.Decoder
	// Header is the first part of every entry.
	Header = logcodec.Header
	// Entry is one log entry.
	Entry = logcodec.Entry
	// Requirement names a field or value in a command, and the feature level that it requires.
	Requirement = logcodec.Requirement
	// HoldReason is the reason why tasks cannot start, or why child tasks have not been created
	// yet.
	HoldReason = logcodec.HoldReason
	// HoldScope selects the other tasks that a snooze keeps from starting.
	HoldScope = logcodec.HoldScope
	// Ordering is a queue's setting for the order within a concurrency key.
	Ordering = logcodec.Ordering
	// Misfire is the policy for fire times that are more than MisfireAfter late because the cluster
	// had no leader.
	Misfire = logcodec.Misfire
	// Overlap is the policy for a fire time at which an earlier task of the schedule has not
	// finished.
	Overlap = logcodec.Overlap
	// HandbackReason is the reason why a worker releases a task without finishing it.
	HandbackReason = logcodec.HandbackReason
	// SweepAction is the action that a bulk operation (a sweep) applies to the tasks that match its
	// filter.
	SweepAction = logcodec.SweepAction
)

// These constants are documented in fsm/internal/logcodec.
const (
	ArchiveAll    = logcodec.ArchiveAll
	ArchiveFailed = logcodec.ArchiveFailed
	ArchiveNone   = logcodec.ArchiveNone

	Format = logcodec.Format
	Level  = logcodec.Level

	NotHeld               = logcodec.NotHeld
	HeldByPause           = logcodec.HeldByPause
	HeldByConcurrency     = logcodec.HeldByConcurrency
	HeldByRate            = logcodec.HeldByRate
	HeldByKeyConcurrency  = logcodec.HeldByKeyConcurrency
	HeldByKeyRate         = logcodec.HeldByKeyRate
	HeldByLength          = logcodec.HeldByLength
	HeldByDisk            = logcodec.HeldByDisk
	HeldByMemory          = logcodec.HeldByMemory
	HeldByTokenRate       = logcodec.HeldByTokenRate
	HeldByBlobs           = logcodec.HeldByBlobs
	HeldByHandler         = logcodec.HeldByHandler
	HeldByKindConcurrency = logcodec.HeldByKindConcurrency
	HeldByKindRate        = logcodec.HeldByKindRate
	HeldByKeyHandler      = logcodec.HeldByKeyHandler

	HoldNothing = logcodec.HoldNothing
	HoldQueue   = logcodec.HoldQueue
	HoldKey     = logcodec.HoldKey

	Unordered       = logcodec.Unordered
	Ordered         = logcodec.Ordered
	OrderedStrictly = logcodec.OrderedStrictly

	MisfireLast = logcodec.MisfireLast
	MisfireSkip = logcodec.MisfireSkip
	MisfireAll  = logcodec.MisfireAll

	OverlapAllow     = logcodec.OverlapAllow
	OverlapSkip      = logcodec.OverlapSkip
	OverlapCancelOld = logcodec.OverlapCancelOld
	OverlapQueue     = logcodec.OverlapQueue
	OverlapLatest    = logcodec.OverlapLatest

	HandbackStopped   = logcodec.HandbackStopped
	HandbackCannotRun = logcodec.HandbackCannotRun
	HandbackUnwell    = logcodec.HandbackUnwell

	SweepCancel = logcodec.SweepCancel
	SweepUpdate = logcodec.SweepUpdate
	SweepRetry  = logcodec.SweepRetry
)

// EncodeEntry appends the encoding of an entry to dst. It fails if DecodeEntry would reject the
// result.
func EncodeEntry(dst []byte, e *Entry) ([]byte, error) { return logcodec.EncodeEntry(dst, e) }

// DecodeEntry decodes the entry in b, or returns ErrNewer or ErrCorrupt. The entry shares no memory
// with b.
func DecodeEntry(b []byte) (*Entry, error) { return logcodec.DecodeEntry(b) }

// EncodedSize returns the size of a command within an entry, in bytes.
func EncodedSize(c *fsmpb.Command) int { return logcodec.EncodedSize(c) }

// AppendSpec appends the deterministic protobuf encoding of a spec.
func AppendSpec(dst []byte, spec *fsmpb.TaskSpec) ([]byte, error) {
	return logcodec.AppendSpec(dst, spec)
}

// Exceeds reports whether a command requires a higher feature level than level, and returns the
// first such requirement.
func Exceeds(c *fsmpb.Command, level uint16) (Requirement, bool) { return logcodec.Exceeds(c, level) }
