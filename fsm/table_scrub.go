package fsm

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// DiskBlock is a block of packed tasks, idempotency keys or blobs that is on disk. It can be checked without the
// table's lock, and keeps its file for as long as it is referenced.
type DiskBlock struct {
	*block
	number uint32
	store  storeKind
}

// NextDiskBlock returns the first block on disk from a position on, and the position after it. The first
// position is 0. A caller that continues from there sees every block that the table has all that time.
func (m *Machine) NextDiskBlock(from int) (b DiskBlock, next int, ok bool) {
	const n = int(storeKinds)
	stores := m.stores()
	for i := from; i/n < max(len(m.tasks.blocks), len(m.requests.blocks), len(m.blobs.chunks.blocks)); i++ {
		if _, blocks := stores[i%n].parts(); i/n < len(blocks) && blocks[i/n] != nil && blocks[i/n].piece != nil {
			return DiskBlock{blocks[i/n], uint32(i / n), storeKind(i % n)}, i + 1, true
		}
	}
	return DiskBlock{}, 0, false
}

// PackedBytes returns the size of all blocks, in memory and on disk. That is most of a large table.
func (m *Machine) PackedBytes() (n int64) {
	for _, s := range m.stores() {
		_, blocks := s.parts()
		for _, b := range blocks {
			if b != nil {
				n += int64(b.size)
			}
		}
	}
	return n
}

// Size returns the size of the block in bytes.
func (d DiskBlock) Size() int { return int(d.size) }

// Check reads the block into buf, which it grows as needed, and verifies all of its checksums.
func (d DiskBlock) Check(buf *[]byte) error { return checkBlock(d.piece, d.headBytes, d.size, buf) }

func checkBlock(piece io.ReaderAt, headBytes, size uint32, buf *[]byte) error {
	*buf = slices.Grow((*buf)[:0], int(size))[:size]
	if err := readAll(piece, *buf, 0); err != nil {
		return err
	}
	payloads := (*buf)[headBytes:]
	for heads := (*buf)[:headBytes]; len(heads) > 0; {
		if len(heads) < headPrefix || uint64(binary.LittleEndian.Uint32(heads)) > uint64(len(heads)-headPrefix) {
			return errMalformed
		}
		c := cursor{b: heads[headPrefix:][:binary.LittleEndian.Uint32(heads)]}
		if err := verify(c.b, binary.LittleEndian.Uint32(heads[4:])); err != nil {
			return err
		}
		_, from, n, sum := c.number(), c.number(), c.number(), binary.LittleEndian.Uint32(c.take(4))
		if all := uint64(len(payloads)); c.bad || from > all || n > all-from {
			return errMalformed
		}
		if err := verify(payloads[from:][:n], sum); err != nil {
			return err
		}
		heads = heads[headPrefix+len(c.b):]
	}
	return nil
}

// recordBlock is the field number of Record.block.
const recordBlock = 1004

// Check verifies the checksums of an uncompressed snapshot without building a table. For a local snapshot it
// also reads the blocks that s.Open finds, and calls read with the size of each. An error of read ends it.
// Damage is ErrCorrupt.
func (s *Spill) Check(r io.Reader, read func(bytes int) error) error {
	version, err := readVersion(r)
	if err != nil {
		return err
	}
	var frame bytes.Buffer
	var buf []byte
	for {
		records, end, err := readBlock(r, &frame)
		if err != nil || end {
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
				err = read(size)
			}
			if err != nil {
				return err
			}
		}
	}
}

// checkRecord verifies the block that a record names, and returns its size: 0 if it names none.
func (s *Spill) checkRecord(raw []byte, buf *[]byte) (size int, err error) {
	if kind, _, _ := protowire.ConsumeTag(raw); kind != recordBlock {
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
	case s.Open == nil || b.GetHeads() > b.GetSize() || b.GetSize() > maxFrame:
		return 0, base.ErrInconsistent
	}
	piece, err := s.Open(b.GetPiece())
	if err == nil {
		err = checkBlock(piece, b.GetHeads(), b.GetSize(), buf)
	}
	return int(b.GetSize()), damagedFile(err)
}
