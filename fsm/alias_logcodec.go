package fsm

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/logcodec"
)

// These types are documented in fsm/internal/logcodec.
type (
	Archiving      = logcodec.Archiving
	Decoder        = logcodec.Decoder
	Header         = logcodec.Header
	Entry          = logcodec.Entry
	Requirement    = logcodec.Requirement
	HoldReason     = logcodec.HoldReason
	Ordering       = logcodec.Ordering
	Misfire        = logcodec.Misfire
	Overlap        = logcodec.Overlap
	HandbackReason = logcodec.HandbackReason
	SweepAction    = logcodec.SweepAction
)

// These constants are documented in fsm/internal/logcodec.
const (
	ArchiveAll    = logcodec.ArchiveAll
	ArchiveFailed = logcodec.ArchiveFailed
	ArchiveNone   = logcodec.ArchiveNone

	Format = logcodec.Format
	Level  = logcodec.Level

	NotHeld              = logcodec.NotHeld
	HeldByPause          = logcodec.HeldByPause
	HeldByConcurrency    = logcodec.HeldByConcurrency
	HeldByRate           = logcodec.HeldByRate
	HeldByKeyConcurrency = logcodec.HeldByKeyConcurrency
	HeldByKeyRate        = logcodec.HeldByKeyRate
	HeldByLength         = logcodec.HeldByLength
	HeldByDisk           = logcodec.HeldByDisk
	HeldByMemory         = logcodec.HeldByMemory
	HeldByTokenRate      = logcodec.HeldByTokenRate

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

	HandbackStopped   = logcodec.HandbackStopped
	HandbackCannotRun = logcodec.HandbackCannotRun
	HandbackUnwell    = logcodec.HandbackUnwell

	SweepCancel = logcodec.SweepCancel
	SweepUpdate = logcodec.SweepUpdate
	SweepRetry  = logcodec.SweepRetry
)

// EncodeEntry appends the bytes of an entry to dst. It fails unless DecodeEntry would accept them.
func EncodeEntry(dst []byte, e *Entry) ([]byte, error) { return logcodec.EncodeEntry(dst, e) }

// DecodeEntry returns the entry in b, ErrNewer or ErrCorrupt. The entry does not refer to b.
func DecodeEntry(b []byte) (*Entry, error) { return logcodec.DecodeEntry(b) }

// EncodedSize returns how many bytes a command takes in an entry.
func EncodedSize(c *fsmpb.Command) int { return logcodec.EncodedSize(c) }

// AppendSpec appends the deterministic protobuf encoding of a spec.
func AppendSpec(dst []byte, spec *fsmpb.TaskSpec) ([]byte, error) {
	return logcodec.AppendSpec(dst, spec)
}

// Exceeds reports whether a command uses anything that a feature level lacks, and returns the first such requirement.
func Exceeds(c *fsmpb.Command, level uint16) (Requirement, bool) { return logcodec.Exceeds(c, level) }
