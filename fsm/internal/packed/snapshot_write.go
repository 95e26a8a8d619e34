package packed

import (
	"encoding/binary"
	"hash/crc32"
	"io"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// SnapshotsPerCheck is the number of snapshots over which every disk copy is verified once.
const SnapshotsPerCheck = 32

// Local says where a local snapshot stores the blocks that it refers to.
type Local struct {
	// Keep is like Config.Keep, for copies of blocks that stay in memory. The two are never called at the same time.
	Keep func(b []byte) io.ReaderAt
	// Name returns the name by which a restart opens an extent. It must keep the extent for as long as the snapshot exists.
	Name func(extent io.ReaderAt) ([]byte, error)
	// Turn counts the snapshots, and selects which of the earlier disk copies are verified. With CheckAll, all are. A
	// damaged copy is written again.
	Turn     uint32
	CheckAll bool
	// Damaged is called for each damaged copy. It may be nil.
	Damaged func(error)
}

// diskCopy is the copy that a local snapshot has made of a block in memory, with its CRC32C.
type diskCopy struct {
	extent   io.ReaderAt
	checksum uint32
}

// maxRunBytes is how many bytes of locations fill one snapshot record. A restart uses two cores only within a record.
const maxRunBytes = 512 << 10

// SnapshotSink receives the parts of a store in a local snapshot. Each function reports whether to continue.
type SnapshotSink[T any] struct {
	Block func(*fsmpb.BlockRecord) bool
	// Locations gets a run of packed items. Each is three varints: the delta from the previous ID, the position of its
	// block in the snapshot, and its offset.
	Locations func([]byte) bool
	Record    func(*T) bool
}

// WriteLocal passes all blocks to sink, and then all items in the order of their IDs. It returns the first error of
// local.Name. Only one local snapshot may be written at a time.
func (s *pagedStore[T]) WriteLocal(local Local, sink SnapshotSink[T]) error {
	w := &localWriter{Local: local}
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
	var run []byte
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
		for _, n := range [...]uint64{id - lastID, positions[loc.block], uint64(loc.offsetAndFlags &^ (simpleBit | outlineMask))} {
			run = binary.AppendUvarint(run, n)
		}
		lastID = id
		return len(run) < maxRunBytes || flush()
	})
	flush()
	return nil
}

// SimpleItems yields the packed items of a Copy for which Format.IsSimple holds, in the order of their IDs, with their
// outlines. It reads none of them.
func (s *pagedStore[T]) SimpleItems(yield func(id uint64, outline any) bool) {
	for _, p := range s.pages {
		for low, loc := range p.locations.all {
			var outline any
			if n := loc.outlineNumber(); n > 0 {
				outline = s.copiedOutlines[n-1].value
			}
			if loc.offsetAndFlags&simpleBit != 0 && !yield(p.number<<pageIDBits|uint64(low), outline) {
				return
			}
		}
	}
}

// Extents yields the extents of the blocks on disk, and of the copies that local snapshots have made of the other blocks.
func (s *pagedStore[T]) Extents(yield func(io.ReaderAt) bool) {
	for _, b := range s.blocks {
		if b == nil {
			continue
		}
		if (b.extent != nil && !yield(b.extent)) || (b.diskCopy != nil && !yield(b.diskCopy.extent)) {
			return
		}
	}
}

// ForgetDiskCopies releases the copies that local snapshots have made, so that their files can be deleted.
func (s *pagedStore[T]) ForgetDiskCopies() {
	for _, b := range s.blocks {
		if b != nil {
			b.diskCopy = nil
		}
	}
}

// localWriter makes sure that the blocks of a local snapshot are on disk.
type localWriter struct {
	Local
	scratch []byte
}

// blockRecord returns the snapshot record of a block. It names the block's extent or, if the disk is full, has its bytes.
func (w *localWriter) blockRecord(b *block) (r *fsmpb.BlockRecord, err error) {
	r = &fsmpb.BlockRecord{Finished: b.class == Finished, Items: uint32(b.itemCount), Heads: b.headBytes, Size: b.size}
	extent := b.extent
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

// copyToDisk returns the disk copy of a block that is in memory, and writes it if necessary. If the disk is full it
// returns nil, and w.scratch has the block's bytes.
func (w *localWriter) copyToDisk(b *block) io.ReaderAt {
	if b.diskCopy != nil && !w.isCopyCorrupt(b) {
		return b.diskCopy.extent
	}
	w.scratch = append(append(w.scratch[:0], b.heads...), b.payloads...)
	extent := w.Keep(w.scratch)
	b.diskCopy = nil
	if extent != nil {
		b.diskCopy = &diskCopy{extent, crc32.Checksum(w.scratch, base.Castagnoli)}
	}
	return extent
}

// isCopyCorrupt verifies the disk copy of a block if it is the copy's turn, and reports whether that has failed. The
// turn depends on the checksum, which unlike the block's number is the same in each snapshot.
func (w *localWriter) isCopyCorrupt(b *block) bool {
	if !w.CheckAll && b.diskCopy.checksum%SnapshotsPerCheck != w.Turn%SnapshotsPerCheck {
		return false
	}
	w.scratch = slices.Grow(w.scratch[:0], int(b.size))[:b.size]
	err := ReadChecked(b.diskCopy.extent, w.scratch, 0, b.diskCopy.checksum)
	if err != nil && w.Damaged != nil {
		w.Damaged(err)
	}
	return err != nil
}
