package packed

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"io"

	"github.com/taskraft/taskraft/fsm/internal/base"
)

// block holds packed items. The heads of all items come first and their payloads follow, because a
// restart reads only the heads. Local snapshots refer to blocks, so this layout is part of the
// on-disk format. A head consists of:
//
//	4 bytes   the size of everything after the checksum
//	4 bytes   the CRC32C of those bytes
//	varints   the item's id, and the offset and size of its payload among the payloads
//	4 bytes   the payload's CRC32C
//	the rest  the output of Encoder.AppendHead
//
// Numbers are little-endian. Each item has its own checksums, so it can be read without the others.
type block struct {
	heads, payloads []byte      // set if the block is in memory
	diskReader      io.ReaderAt // set if the block is on disk
	headBytes, size uint32
	itemCount       uint16
	class           Class
	summaries       []summaryRow // sorted by the item's position in the block

	// liveCount is the number of the block's items that have not been replaced or deleted.
	// Read-only copies of the store must not read it.
	liveCount uint16
	// diskCopy is the copy of an in-memory block that a local snapshot has written to disk, or nil.
	// Only Store.WriteLocal, Extents and ForgetDiskCopies use it, and they must not run
	// concurrently.
	diskCopy *blockCopyOnDisk
}

const (
	BlockItems = 256       // the maximum number of items in a block
	BlockBytes = 256 << 10 // a block accepts no more items once it has this size
	// largePayloadBytes is the size from which a payload gets a block of its own, so that it is
	// never copied.
	largePayloadBytes = 32 << 10
	// sizeAndChecksumBytes is the length of the size and the checksum that precede each item's encoded
	// fields.
	sizeAndChecksumBytes = 8
)

func (b *block) memoryBytes() int64 { return int64(len(b.heads) + len(b.payloads)) }

// blockItem identifies an item in a block by its id, and by the offset at which its encoded fields
// start.
type blockItem struct {
	id     uint64
	offset uint32
}

// blockWriter builds one block at a time, and reuses its memory for the next.
type blockWriter struct {
	HeadWriter    // Buf holds the encoded fields (the heads) of the items added so far
	items         []blockItem
	itemSummaries []summaryRow
	payloads      [][]byte
	payloadBytes  int
	class         Class
}

// canAdd reports whether the block can take another item with a payload of this size.
func (w *blockWriter) canAdd(payloadSize int) bool {
	return len(w.items) < BlockItems && len(w.Buf)+w.payloadBytes < BlockBytes &&
		payloadSize < largePayloadBytes && (len(w.items) != 1 || w.payloadBytes < largePayloadBytes)
}

// beginItem starts a new item in the block. It writes the item's id and the position, size and
// checksum of its payload. The caller appends the item's other fields, and then calls finishItem.
func (w *blockWriter) beginItem(id uint64, payload []byte) {
	w.items = append(w.items, blockItem{id, uint32(len(w.Buf))})
	w.Buf = binary.LittleEndian.AppendUint64(w.Buf, 0)
	w.Uvarint(id)
	w.Uvarint(uint64(w.payloadBytes))
	w.Uvarint(uint64(len(payload)))
	w.Buf = binary.LittleEndian.AppendUint32(w.Buf, crc32.Checksum(payload, base.Castagnoli))
	w.payloads = append(w.payloads, payload)
	w.payloadBytes += len(payload)
}

// finishItem completes the item that beginItem has started. It fills in the size and the checksum
// of the item's encoded fields.
func (w *blockWriter) finishItem() {
	head := w.Buf[w.items[len(w.items)-1].offset:]
	binary.LittleEndian.PutUint32(head, uint32(len(head)-sizeAndChecksumBytes))
	binary.LittleEndian.PutUint32(head[4:], crc32.Checksum(head[sizeAndChecksumBytes:], base.Castagnoli))
}

// newBlockWithoutData returns a block with the sizes and the item count of the writer's contents.
// The caller attaches the bytes.
func (w *blockWriter) newBlockWithoutData() *block {
	if w.Err != nil {
		panic(w.Err) // unreachable: the fields were decoded from protobuf, so protobuf can encode them
	}
	return &block{headBytes: uint32(len(w.Buf)), size: uint32(len(w.Buf) + w.payloadBytes), itemCount: uint16(len(w.items))}
}

// toMemory returns the writer's contents as a block in memory.
func (w *blockWriter) toMemory() *block {
	b := w.newBlockWithoutData()
	b.heads = bytes.Clone(w.Buf)
	b.payloads = w.payloads[0]
	if len(w.payloads) > 1 {
		b.payloads = bytes.Join(w.payloads, nil)
	}
	return b
}

// toDisk writes the writer's contents to disk by calling keep, and returns the resulting block. It
// returns nil if the disk is full.
func (w *blockWriter) toDisk(keep func([]byte) io.ReaderAt) *block {
	b := w.newBlockWithoutData()
	for _, payload := range w.payloads {
		w.Buf = append(w.Buf, payload...)
	}
	b.diskReader = keep(w.Buf)
	w.Buf = w.Buf[:b.headBytes]
	if b.diskReader == nil {
		return nil
	}
	return b
}

func (w *blockWriter) reset() {
	clear(w.payloads)
	w.Buf = w.Buf[:0]
	// Do not retain a very large buffer, such as the one that a workflow with many steps needed.
	if cap(w.Buf) > 2*base.MaxPayload {
		w.Buf = nil
	}
	w.items = w.items[:0]
	w.itemSummaries = w.itemSummaries[:0]
	w.payloads = w.payloads[:0]
	w.payloadBytes = 0
}
