package packed

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"io"

	"github.com/taskraft/taskraft/fsm/internal/base"
)

// block holds packed items: first the heads of all, then their payloads. A restart reads only the heads.
// Local snapshots refer to blocks, so their format is part of the stored format. A head is
//
//	4 bytes   the size of what follows the checksum
//	4 bytes   its CRC32C
//	varints   the item's id, and the offset and size of its payload among the payloads
//	4 bytes   the payload's CRC32C
//	the rest  what Encoder.AppendHead has written
//
// with little-endian numbers. Each item has its own checksums, so one can be read without the others.
type block struct {
	heads, payloads []byte      // if it is in memory
	extent          io.ReaderAt // if it is on disk
	headBytes, size uint32
	itemCount       uint16
	class           Class
	summaries       []summaryRow // by place

	liveCount uint16    // how many locations point into it; copies of the store must not read this
	diskCopy  *diskCopy // only Store.WriteLocal, Extents and ForgetDiskCopies use it, one at a time
}

const (
	BlockItems = 256       // the most items in one block
	BlockBytes = 256 << 10 // a block accepts no more items once it has this size
	// largePayloadBytes is the size from which a payload gets a block of its own, and so is never copied.
	largePayloadBytes = 32 << 10
	headPrefixBytes   = 8 // size and checksum
)

func (b *block) memoryBytes() int64 { return int64(len(b.heads) + len(b.payloads)) }

// blockItem is an item of a block, with the offset of its head.
type blockItem struct {
	id     uint64
	offset uint32
}

// blockWriter builds one block at a time, and reuses its memory for the next.
type blockWriter struct {
	HeadWriter   // the heads
	items        []blockItem
	summaries    []summaryRow
	payloads     [][]byte
	payloadBytes int
	class        Class
}

// canAdd reports whether an item with a payload of this size may be added.
func (w *blockWriter) canAdd(payloadSize int) bool {
	return len(w.items) < BlockItems && len(w.Buf)+w.payloadBytes < BlockBytes &&
		payloadSize < largePayloadBytes && (len(w.items) != 1 || w.payloadBytes < largePayloadBytes)
}

// beginItem starts the head of an item. The caller appends the item's fields, and then calls end.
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

// finishItem fills in the size and checksum of the head that begin has started.
func (w *blockWriter) finishItem() {
	head := w.Buf[w.items[len(w.items)-1].offset:]
	binary.LittleEndian.PutUint32(head, uint32(len(head)-headPrefixBytes))
	binary.LittleEndian.PutUint32(head[4:], crc32.Checksum(head[headPrefixBytes:], base.Castagnoli))
}

// newBlockWithoutData returns a block with the sizes of what was written, but without its bytes.
func (w *blockWriter) newBlockWithoutData() *block {
	if w.Err != nil {
		panic(w.Err) // the fields were decoded from protobuf, so it can encode them
	}
	return &block{headBytes: uint32(len(w.Buf)), size: uint32(len(w.Buf) + w.payloadBytes), itemCount: uint16(len(w.items))}
}

// toMemory returns what was written as a block in memory.
func (w *blockWriter) toMemory() *block {
	b := w.newBlockWithoutData()
	b.heads = bytes.Clone(w.Buf)
	b.payloads = w.payloads[0]
	if len(w.payloads) > 1 {
		b.payloads = bytes.Join(w.payloads, nil)
	}
	return b
}

// toDisk stores what was written by calling keep, and returns it as a block on disk, or nil if the disk is full.
func (w *blockWriter) toDisk(keep func([]byte) io.ReaderAt) *block {
	b := w.newBlockWithoutData()
	for _, payload := range w.payloads {
		w.Buf = append(w.Buf, payload...)
	}
	b.extent = keep(w.Buf)
	w.Buf = w.Buf[:b.headBytes]
	if b.extent == nil {
		return nil
	}
	return b
}

func (w *blockWriter) reset() {
	clear(w.payloads)
	w.Buf = w.Buf[:0]
	if cap(w.Buf) > 2*base.MaxPayload { // of a long history
		w.Buf = nil
	}
	w.items = w.items[:0]
	w.summaries = w.summaries[:0]
	w.payloads = w.payloads[:0]
	w.payloadBytes = 0
}
