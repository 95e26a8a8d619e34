package packed

import (
	"fmt"
	"hash/crc32"
	"io"

	"github.com/taskraft/taskraft/fsm/internal/base"
)

// Config specifies when and how a store moves blocks to disk.
type Config struct {
	// Above is the threshold for spilling to disk: once the blocks of the class Waiting take this
	// many bytes of memory, further blocks of that class go to disk. The store's other memory
	// limits derive from it:
	//   - Blocks of the class Finished may take three times Above.
	//   - Waiting items that are not packed yet may take half of Above.
	//   - Unpacked items with many parts (see Format.IsLong) may take twice Above.
	//   - The cache of decoded items may take as much as Above.
	Above int64
	// Eager makes PackAndCompact pack all records. It is for tests.
	Eager bool
	// Keep writes b to disk, and returns an extent that stays readable for as long as it is referenced. It returns nil if
	// the disk is full. Without Keep, all blocks stay in memory.
	Keep func(b []byte) io.ReaderAt
	// Join concatenates sections of data that Keep has written, and returns one reader for them. It
	// does not copy the data. It may be nil.
	Join func(sections []*io.SectionReader) io.ReaderAt
	// CacheLock guards the cache of decoded items, so that concurrent readers can share it. If it
	// is nil, only exclusive reads use the cache.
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
