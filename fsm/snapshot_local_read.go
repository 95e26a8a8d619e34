package fsm

import (
	"fmt"
	"io"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// The records that only local snapshots have. Of the blocks that they name, the heads are read to build
// the indexes, and the payloads are not.

// open opens a piece.
func (l *loader) open(name []byte) (io.ReaderAt, error) {
	piece, err := l.spill.Open(name)
	return piece, damagedFile(err)
}

// damagedFile returns the error for a piece that cannot be read; nil for nil.
func damagedFile(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("a file of the snapshot: %w: %w", ErrCorrupt, err)
}

// storedBlock takes up a block, to which later records point.
func (l *loader) storedBlock(r *fsmpb.BlockRecord) (err error) {
	if l.version != localVersion || r.Items == 0 || r.Items > blockItems || r.Heads == 0 || r.Heads > r.Size || r.Size > maxFrame {
		return base.ErrInconsistent
	}
	b := &block{headBytes: r.Heads, size: r.Size, items: uint16(r.Items)}
	if r.Finished {
		b.class = finishedBlock
	}
	switch len(r.Bytes) {
	case int(r.Size):
		b.heads, b.payloads = r.Bytes[:r.Heads], r.Bytes[r.Heads:]
	case 0:
		if b.piece, err = l.open(r.Piece); err != nil {
			return err
		}
	default:
		return base.ErrInconsistent
	}
	l.m.stores()[storeOf(r)].addBlock(b)
	return nil
}

// rows loads the packed items of a store.
func (l *loader) rows(r *fsmpb.RowsRecord) error {
	switch {
	case l.version != localVersion:
		return base.ErrInconsistent
	case r.Requests:
		return loadRows(l, &l.m.requests.store, r.Rows, &l.m.requests.last, l.addRequest)
	case r.Blobs:
		return loadRows(l, &l.m.blobs.chunks, r.Rows, &l.lastChunk, l.addBlobChunk)
	}
	return loadRows(l, &l.m.tasks, r.Rows, &l.lastID, l.addPackedTask)
}

// addPackedTask is addTask for a task that has its row. t is valid until the next one is read.
func (l *loader) addPackedTask(t *Task) error {
	if l.whole != nil {
		return l.addTask(t)
	}
	if (taskFormat{}).weigh(t) == 0 || !l.acceptTask(t) {
		return base.ErrInconsistent
	}
	l.m.sum += t.submittedHash + t.hashChanging()
	return l.index(t)
}

// findSparse notes the blocks that were half empty when the snapshot was written.
func (s *store[T, F]) findSparse() {
	for number, b := range s.blocks {
		if b != nil && 2*b.live <= b.items {
			s.packer.sparse = append(s.packer.sparse, uint32(number))
		}
	}
}
