package packed

import (
	"encoding/binary"
	"hash/crc32"
	"io"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// SnapshotsPerCheck spreads out the verification of the copies of in-memory blocks that local
// snapshots have written to disk. Each copy is verified once in this many consecutive snapshots.
const SnapshotsPerCheck = 32

// Local specifies how a local snapshot stores the blocks that it refers to.
type Local struct {
	// Keep is like Config.Keep, but writes copies of the blocks that stay in memory. The two
	// functions are never called concurrently.
	Keep func(b []byte) io.ReaderAt
	// Name returns the name that the snapshot stores for a block's data on disk (an extent). After
	// a restart, the data is opened by that name. Name must keep the data readable for as long as
	// the snapshot exists.
	Name func(extent io.ReaderAt) ([]byte, error)
	// Turn is the snapshot's sequence number, which selects the block copies that this snapshot
	// verifies.
	//
	// Earlier snapshots have written copies of the in-memory blocks to disk, and a new snapshot
	// reuses them. It verifies only some of these copies, or all of them if CheckAll is set. A
	// corrupt copy is written again.
	Turn     uint32
	CheckAll bool
	// Damaged is called for each corrupt copy. It may be nil.
	Damaged func(error)
}

// blockCopyOnDisk is the copy of an in-memory block that a local snapshot has written to disk, with its
// CRC32C.
type blockCopyOnDisk struct {
	diskReader io.ReaderAt
	checksum   uint32
}

// maxLocationListBytes is the size at which an encoded list of item locations is flushed as one
// snapshot record. The size is large because a Loader reads and indexes items in parallel only
// within one record.
const maxLocationListBytes = 512 << 10

// SnapshotSink receives the parts of a store in a local snapshot. Each function reports whether to continue.
type SnapshotSink[T any] struct {
	Block func(*fsmpb.BlockRecord) bool
	// Locations receives an encoded list of where consecutive packed items are stored. The list has
	// three varints for each item: the delta from the previous ID, the position of the item's block
	// in the snapshot, and the item's offset in that block. The offset includes pendingChangeBit if
	// Store.Mark was called for the item.
	Locations func([]byte) bool
	Record    func(*T) bool
}

// WriteLocal writes the store to a local snapshot, which refers to the blocks on disk by name
// instead of containing them. It passes all blocks to sink, and then all items in the order of
// their IDs. If the callback local.Name fails for a block, WriteLocal stops and returns that error.
// Only one local snapshot may be written at a time.
func (s *itemStore[T]) WriteLocal(local Local, sink SnapshotSink[T]) error {
	w := &snapshotBlockWriter{Local: local}
	positions := make([]uint64, len(s.blocks))
	written := uint64(0)
	for number, b := range s.blocks {
		if b == nil {
			continue
		}
		positions[number] = written
		written++
		r, err := w.blockRecord(b)
		if err != nil || !sink.Block(r) {
			return err
		}
	}
	const maxLocationBytes = 3 * binary.MaxVarintLen64
	run := make([]byte, 0, min(s.Len()*maxLocationBytes, maxLocationListBytes+maxLocationBytes))
	var lastID uint64
	flush := func() bool {
		more := len(run) == 0 || sink.Locations(run)
		run = run[:0]
		lastID = 0
		return more
	}
	s.forEachEntry(0, func(id uint64, item *T, loc location) bool {
		if item != nil {
			return flush() && sink.Record(item)
		}
		for _, n := range [...]uint64{id - lastID, positions[loc.block], uint64(loc.offsetAndFlags &^ (indexesCacheableBit | internedOutlineIDMask))} {
			run = binary.AppendUvarint(run, n)
		}
		lastID = id
		return len(run) < maxLocationListBytes || flush()
	})
	flush()
	return nil
}

// SimpleItems yields the ID of each packed item whose index entries can be cached with a snapshot
// (see Format.IsSimple). It yields the IDs in ascending order, without reading the items. Call it
// only on a store that Copy has returned.
//
// With each ID it yields the item's outline, which holds the fields that the item has in common
// with many others. As with Store.Outline, the outline can be nil.
func (s *itemStore[T]) SimpleItems(yield func(id uint64, outline any) bool) {
	for _, p := range s.pages {
		for low, loc := range p.locations.all {
			var outline any
			if n := loc.internedOutlineID(); n > 0 {
				outline = s.internedOutlinesCopy[n-1].value
			}
			if loc.offsetAndFlags&indexesCacheableBit != 0 && !yield(p.pageNumber<<pageIDBits|uint64(low), outline) {
				return
			}
		}
	}
}

// Extents yields a reader for each piece of data that the store has on disk. These are the blocks
// on disk, and the copies that local snapshots have made of the blocks in memory.
func (s *itemStore[T]) Extents(yield func(io.ReaderAt) bool) {
	for _, b := range s.blocks {
		if b == nil {
			continue
		}
		if (b.diskReader != nil && !yield(b.diskReader)) || (b.diskCopy != nil && !yield(b.diskCopy.diskReader)) {
			return
		}
	}
}

// ForgetDiskCopies releases the copies that local snapshots have made, so that their files can be deleted.
func (s *itemStore[T]) ForgetDiskCopies() {
	for _, b := range s.blocks {
		if b != nil {
			b.diskCopy = nil
		}
	}
}

// snapshotBlockWriter ensures that the blocks of a local snapshot are on disk.
type snapshotBlockWriter struct {
	Local
	scratch []byte
}

// blockRecord returns the snapshot record of a block. The record refers to the block's data on disk
// by name. If the block is in memory and the disk is too full for a copy, the record contains the
// block's bytes instead.
func (w *snapshotBlockWriter) blockRecord(b *block) (r *fsmpb.BlockRecord, err error) {
	r = &fsmpb.BlockRecord{Finished: b.class == Finished, Items: uint32(b.itemCount), Heads: b.headBytes, Size: b.size}
	extent := b.diskReader
	if extent == nil {
		extent = w.copyToDisk(b)
	}
	if extent == nil {
		r.Bytes = w.scratch
		return r, nil
	}
	r.Piece, err = w.Name(extent)
	return r, err
}

// copyToDisk returns a reader for the disk copy of an in-memory block. If the block has no copy
// yet, or its copy is found to be corrupt, copyToDisk writes a new copy first. If the disk is full,
// it returns nil and leaves the block's bytes in w.scratch.
func (w *snapshotBlockWriter) copyToDisk(b *block) io.ReaderAt {
	if b.diskCopy != nil && !w.isCopyCorrupt(b) {
		return b.diskCopy.diskReader
	}
	w.scratch = append(append(w.scratch[:0], b.heads...), b.payloads...)
	extent := w.Keep(w.scratch)
	b.diskCopy = nil
	if extent != nil {
		b.diskCopy = &blockCopyOnDisk{extent, crc32.Checksum(w.scratch, base.Castagnoli)}
	}
	return extent
}

// isCopyCorrupt verifies the disk copy of a block if the copy is due for a check, and reports
// whether it is corrupt. A copy is due if its checksum equals the snapshot's sequence number,
// modulo SnapshotsPerCheck. The checksum is used because it is the same in every snapshot, unlike
// the block's number.
func (w *snapshotBlockWriter) isCopyCorrupt(b *block) bool {
	if !w.CheckAll && b.diskCopy.checksum%SnapshotsPerCheck != w.Turn%SnapshotsPerCheck {
		return false
	}
	w.scratch = slices.Grow(w.scratch[:0], int(b.size))[:b.size]
	err := ReadChecked(b.diskCopy.diskReader, w.scratch, 0, b.diskCopy.checksum)
	if err != nil && w.Damaged != nil {
		w.Damaged(err)
	}
	return err != nil
}
