package packed

import (
	"fmt"
	"hash/crc32"
	"io"

	"github.com/taskraft/taskraft/fsm/internal/base"
)

// Config specifies when and how a store moves blocks to disk.
type Config struct {
	// Above is the memory threshold for spilling to disk, in bytes. Once the in-memory blocks of
	// waiting items, such as unfinished tasks, reach this size, new blocks of such items go to
	// disk.
	//
	// The store's other memory limits are multiples of this threshold:
	//   - Blocks of finished tasks may take three times the threshold.
	//   - Waiting items that are still stored as Go values may take half of the threshold.
	//   - Go values with many parts, such as long workflows (see Format.IsLong), may take twice the
	//     threshold.
	//   - The cache of decoded items may take as much as the threshold.
	Above int64
	// Eager makes PackAndCompact encode every packable item into a block immediately, instead of
	// leaving recently changed items as Go values. It is for tests.
	Eager bool
	// Keep writes b to disk, and returns an extent that stays readable for as long as it is referenced. It returns nil if
	// the disk is full. Without Keep, all blocks stay in memory.
	Keep func(b []byte) io.ReaderAt
	// Join returns one reader for the concatenation of several sections of data that is already on
	// disk. The sections come from readers that Config.Keep has returned. Join does not copy the
	// data. It may be nil.
	Join func(sections []*io.SectionReader) io.ReaderAt
	// CacheLock guards the cache of decoded items, so that concurrent readers can share the cache.
	// If CacheLock is nil, the cache is used only while a single goroutine uses the store (see
	// Store.SetExclusive).
	CacheLock Locker
	// Lost is called before the store panics with a read error. It may be nil.
	Lost func(*SpillError)
}

// Configure sets the configuration for the blocks that are created from now on. If config is nil,
// they stay in memory.
func (s *itemStore[T]) Configure(config *Config) { s.packing.config = config }

// SpillError is the value with which a store panics if it cannot read an item back from disk. The state machine cannot
// continue without the item.
type SpillError struct{ Err error }

func (e *SpillError) Error() string {
	return fmt.Sprintf("tasks cannot be read back from disk: %v: restart this master, which then copies them from another master; if it keeps exiting, empty its data directory and start it with --rejoin", e.Err)
}

func (e *SpillError) Unwrap() error { return e.Err }

// WrapCorrupt wraps an error from reading a file of a local snapshot in base.ErrCorrupt. It returns
// nil if err is nil.
func WrapCorrupt(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("a file of the snapshot: %w: %w", base.ErrCorrupt, err)
}

// ReadFull fills b from an offset of r, or returns an error.
func ReadFull(r io.ReaderAt, b []byte, at int64) error {
	if n, err := r.ReadAt(b, at); n < len(b) {
		return fmt.Errorf("%d of %d bytes: %w", n, len(b), err)
	}
	return nil
}

// ReadChecked is like ReadFull, but also verifies that the bytes have this CRC32C.
func ReadChecked(r io.ReaderAt, b []byte, at int64, sum uint32) error {
	if err := ReadFull(r, b, at); err != nil {
		return err
	}
	return VerifyChecksum(b, sum)
}

// VerifyChecksum returns an error unless b has this CRC32C.
func VerifyChecksum(b []byte, sum uint32) error {
	if got := crc32.Checksum(b, base.Castagnoli); got != sum {
		return fmt.Errorf("checksum %x, want %x", got, sum)
	}
	return nil
}
