package fsm

import (
	"bytes"
	"fmt"
	"io"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/packed"
)

// DiskBlock is an on-disk block of encoded tasks, idempotency keys or blob chunks. Its checksums
// can be verified without the state's lock. Its file stays open while the DiskBlock is reachable.
type DiskBlock struct {
	packed.DiskBlock
	store storeKind
}

// NextDiskBlock returns the first on-disk block at or after the position from, and the position
// that follows that block. Positions start at 0. A caller that iterates this way sees every block
// that exists throughout the iteration.
func (m *Machine) NextDiskBlock(from int) (b DiskBlock, next int, ok bool) {
	const n = int(numStoreKinds)
	stores := m.stores()
	for i := from; i/n < max(m.tasks.BlockNumbers(), m.requests.BlockNumbers(), m.blobs.chunks.BlockNumbers()); i++ {
		if block, ok := stores[i%n].DiskBlock(i / n); ok {
			return DiskBlock{block, storeKind(i % n)}, i + 1, true
		}
	}
	return DiskBlock{}, 0, false
}

// PackedBytes returns the total size of all encoded blocks of tasks, idempotency keys and blob
// chunks, in memory and on disk. These blocks make up most of a large state.
func (m *Machine) PackedBytes() (n int64) {
	for _, s := range m.stores() {
		n += s.Stats().Bytes
	}
	return n
}

// blockFieldNumber is the field number of Record.block.
const blockFieldNumber = 1004

// Check verifies the checksums of an uncompressed snapshot without building a Machine. For a local
// snapshot it also verifies the blocks that s.Open opens, and calls onRead with the size of each.
// It stops if onRead returns an error, and returns ErrCorrupt if it finds corruption.
func (s *Spill) Check(r io.Reader, onRead func(bytes int) error) error {
	version, err := readVersion(r)
	if err != nil {
		return err
	}
	var frame bytes.Buffer
	var buf []byte
	for {
		records, isTrailer, err := readFrame(r, &frame)
		if err != nil || isTrailer {
			return err
		}
		for version == localVersion && len(records) > 0 {
			raw, n := protowire.ConsumeBytes(records)
			if n < 0 {
				return base.ErrInconsistent
			}
			records = records[n:]
			size, err := s.checkRecord(raw, &buf)
			if err == nil && size > 0 {
				err = onRead(size)
			}
			if err != nil {
				return err
			}
		}
	}
}

// checkRecord verifies the block that a record refers to, and returns the block's size. It returns
// 0 if the record refers to no block.
func (s *Spill) checkRecord(raw []byte, buf *[]byte) (size int, err error) {
	if kind, _, _ := protowire.ConsumeTag(raw); kind != blockFieldNumber {
		return 0, nil
	}
	var r fsmpb.Record
	if err := proto.Unmarshal(raw, &r); err != nil {
		return 0, fmt.Errorf("snapshot record: %w: %w", ErrCorrupt, err)
	}
	b := r.GetBlock()
	switch {
	case len(b.GetBytes()) > 0:
		return 0, nil
	case s.Open == nil || b.GetHeads() > b.GetSize() || b.GetSize() > maxFrameBytes:
		return 0, base.ErrInconsistent
	}
	piece, err := s.Open(b.GetPiece())
	if err == nil {
		err = packed.CheckBlock(piece, b.GetHeads(), b.GetSize(), buf)
	}
	return int(b.GetSize()), packed.WrapCorrupt(err)
}
