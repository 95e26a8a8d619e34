package fsm

import (
	"encoding/binary"
	"hash/crc32"
	"io"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// A local snapshot is for the master that has written it. It has the format of snapshots with another
// version, but of packed tasks and request ids it has only the rows, and names their blocks, which are in
// files of this master. A block in memory is written to a file once. Who restores a local snapshot and
// writes it again gets the bytes of a whole one.

// localVersion is the version of local snapshots; no whole one has it.
const localVersion = 3

// LocalHeaders are what local snapshots begin with, by version. A header is written by itself.
var LocalHeaders = [...]string{snapshotMagic + "\x00\x02", snapshotMagic + "\x00\x03"}

// checkTurns is in how many snapshots each kept block is read back once.
const checkTurns = 32

// Local is where a local snapshot keeps what it only names.
type Local struct {
	// Keep is like Spill.Keep, for blocks that are in memory. It is never called together with that.
	Keep func(b []byte) io.ReaderAt
	// Name returns the name by which Spill.Open finds a piece that one of the two has returned. It sees
	// to it that the piece lasts as long as the snapshot.
	Name func(piece io.ReaderAt) ([]byte, error)
	// Turn counts the snapshots. It says which share of the blocks that were kept before is read back;
	// with CheckAll all are. A damaged one is kept anew.
	Turn     uint32
	CheckAll bool
	// Damaged, unless it is nil, is told of each such block.
	Damaged func(error)
}

// keptBlock is the copy on disk of a block in memory.
type keptBlock struct {
	piece io.ReaderAt
	sum   uint32
}

// WriteLocal writes the local snapshot. Only one may be written at a time. The first error of w or
// Local.Name ends it.
func (s *Snapshot) WriteLocal(w io.Writer, l Local) (int64, error) {
	b := &localWriter{snapshotWriter: snapshotWriter{w: w}, Local: l}
	s.write(&b.snapshotWriter, localVersion, func() {
		writeStore(b, &s.tasks, taskKind, b.task)
		writeStore(b, &s.requests, requestKind, b.request)
	})
	writeStore(b, &s.chunks, blobChunkKind, b.blobChunk)
	b.trailer()
	return b.n, b.Err
}

// LocalBytes returns the size of the blocks that a local snapshot would only name.
func (s *Snapshot) LocalBytes() (n int64) {
	for b := range s.blocks {
		n += int64(b.size)
	}
	return n
}

// Spilled yields the pieces of the table's blocks, and what Local.Keep has returned for those in memory. It must
// not be called while a local snapshot is written.
func (s *Snapshot) Spilled(yield func(io.ReaderAt) bool) {
	for b := range s.blocks {
		if b.piece != nil && !yield(b.piece) || b.kept != nil && !yield(b.kept.piece) {
			return
		}
	}
}

func (s *Snapshot) blocks(yield func(*block) bool) {
	for _, b := range slices.Concat(s.tasks.blocks, s.requests.blocks, s.chunks.blocks) {
		if b != nil && !yield(b) {
			return
		}
	}
}

// Level returns the feature level of the table.
func (s *Snapshot) Level() uint32 { return s.meta.Level }

// ForgetKept lets go of what Local.Keep has returned, so that those files can go: the next local snapshot
// keeps the blocks anew. It must not be called while one is written.
func (s *Snapshot) ForgetKept() {
	for b := range s.blocks {
		b.kept = nil
	}
}

// localWriter writes the stores of a local snapshot.
type localWriter struct {
	snapshotWriter
	Local
	scratch []byte
}

// rowsAtOnce is how many bytes of rows fill a record. A restart uses two cores only within a record.
const rowsAtOnce = 512 << 10

// writeStore writes the blocks of a store, and then its rows and records by id.
func writeStore[T any, F format[T]](w *localWriter, s *store[T, F], kind recordKind, record func(*T) bool) {
	numbers, next := make([]uint64, len(s.blocks)), uint64(0)
	for i, b := range s.blocks {
		if b != nil && w.Err == nil {
			numbers[i] = next
			next++
			w.block(b, kind)
		}
	}
	r, last := &fsmpb.RowsRecord{Requests: kind == requestKind, Blobs: kind == blobChunkKind}, uint64(0)
	flush := func() bool {
		if len(r.Rows) > 0 {
			w.record(kind, &fsmpb.Record{Kind: &fsmpb.Record_Rows{Rows: r}})
		}
		r.Rows, last = r.Rows[:0], 0
		return w.Err == nil
	}
	s.each(0, func(id uint64, item *T, at row) bool {
		if item != nil {
			return flush() && record(item)
		}
		for _, n := range [...]uint64{id - last, numbers[at.block], uint64(at.at &^ rowOutline)} {
			r.Rows = binary.AppendUvarint(r.Rows, n)
		}
		last = id
		return len(r.Rows) < rowsAtOnce || flush()
	})
	flush()
}

// block writes the record of a block. Without room on disk, that has its bytes.
func (w *localWriter) block(b *block, kind recordKind) {
	r := &fsmpb.BlockRecord{
		Requests: kind == requestKind, Blobs: kind == blobChunkKind, Finished: b.class == finishedBlock, Items: uint32(b.items), Heads: b.headBytes, Size: b.size,
	}
	piece := b.piece
	if piece == nil {
		piece = w.keep(b)
	}
	if piece == nil {
		r.Bytes = w.scratch
	} else if name, err := w.Name(piece); err != nil {
		w.Err = err
	} else {
		r.Piece = name
	}
	w.record(kind, &fsmpb.Record{Kind: &fsmpb.Record_Block{Block: r}})
}

// keep returns the copy of a block that is in memory; nil: there is no room, and w.scratch has its bytes.
func (w *localWriter) keep(b *block) io.ReaderAt {
	if b.kept != nil && !w.foundDamaged(b) {
		return b.kept.piece
	}
	w.scratch = append(append(w.scratch[:0], b.heads...), b.payloads...)
	piece := w.Keep(w.scratch)
	if b.kept = nil; piece != nil {
		b.kept = &keptBlock{piece, crc32.Checksum(w.scratch, base.Castagnoli)}
	}
	return piece
}

// foundDamaged reads the copy of a block back if it is its turn. That goes by its checksum, which unlike
// its number is the same in each snapshot.
func (w *localWriter) foundDamaged(b *block) bool {
	if !w.CheckAll && b.kept.sum%checkTurns != w.Turn%checkTurns {
		return false
	}
	w.scratch = slices.Grow(w.scratch[:0], int(b.size))[:b.size]
	err := readChecked(b.kept.piece, w.scratch, 0, b.kept.sum)
	if err != nil && w.Damaged != nil {
		w.Damaged(err)
	}
	return err != nil
}
