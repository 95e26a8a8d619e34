package packed

import (
	"io"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Store maps IDs to items, of which there may be millions. Set stores a record, and Get decodes a
// packed item, so callers need not know which form an item has. Stored items are immutable. The
// methods are documented on itemStore, which implements them.
//
// Store is an interface to save compile time, like the types of package ordered. Otherwise every
// package that names the state machine would compile all methods again, for each type of item.
type Store[T any] interface {
	Blocks

	// These methods change items. They are documented in store.go, mark.go and summary.go.
	Set(id uint64, item *T)
	Delete(id uint64)
	Mark(id uint64)
	SetSummarizer(summarizer Summarizer[T])

	// These methods read items. They are documented in store_read.go, hold.go, mark.go and
	// summary.go.
	Len() int
	Get(id uint64) (item *T, ok bool)
	Head(id uint64) *T
	Reader(part Part) func(id uint64) *T
	Hold(id uint64) Held[T]
	ReadWith(decoder Decoder[T], id uint64, part Part) *T
	Next(from uint64) (next *T)
	Scan(f func(id uint64, item *T) bool)
	Descend(from uint64, f func(id uint64, item *T) bool)
	Outline(id uint64) (o any, packed bool)
	Summary(id uint64) (summary Summary, ok bool)

	// These methods create snapshots. They are documented in store.go and snapshot_write.go.
	Copy() Store[T]
	WriteLocal(local Local, sink SnapshotSink[T]) error
	SimpleItems(yield func(id uint64, outline any) bool)

	// These methods transfer items between masters, to repair a corrupt block. They are documented
	// in repair.go.
	ScanIntact(from uint64, f func(id uint64, item *T) bool)
	ExportItem(out []byte, id uint64, item *T) []byte
	ScanExported(items []byte, f func(id uint64, item *T))
}

// Blocks is the part of a Store that does not depend on the type of its items.
type Blocks interface {
	// These methods change the store's settings and read its counters.
	Configure(config *Config)
	SetExclusive(exclusive bool)
	SetFinished(now, count int64)
	SharePayloads(allowed bool)
	PackLong(allowed bool)
	Accesses() int
	Stats() (stats Stats)

	// These methods pack items into blocks and compact blocks. They are documented in pack.go and
	// compact.go.
	PackAndCompact()
	PackAll(class Class)
	StaleBlocks(yield func(number uint32, livePercent int) bool)
	CompactIfStale(number uint32) error

	// These methods write and load the blocks of local snapshots, which refer to files on this
	// master's disk. They are documented in snapshot_write.go and snapshot_load.go.
	Extents(yield func(io.ReaderAt) bool)
	ForgetDiskCopies()
	LoadBlock(r *fsmpb.BlockRecord, open func(name []byte) (io.ReaderAt, error)) error
	FinishLoad()

	// These methods verify the blocks on disk and repair corrupt ones. They are documented in
	// scrub.go and repair.go.
	BlockNumbers() int
	DiskBlock(number int) (DiskBlock, bool)
	LiveIDs(d DiskBlock) (ids []uint64)
	Salvage(d DiskBlock) (lost []uint64)
	Export(out []byte, ids []uint64) []byte
	Repair(d DiskBlock, items []byte) bool
}
