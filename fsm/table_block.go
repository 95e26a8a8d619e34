package fsm

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"io"

	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/internal/codec/protofast"
)

// block holds packed items: first the heads of all, then their payloads. A restart reads only the heads.
// Local snapshots name blocks, so their format is part of localVersion. A head is
//
//	4 bytes   the size of what follows the checksum
//	4 bytes   its CRC32C
//	varints   the item's id, and the offset and size of its payload among the payloads
//	4 bytes   the payload's CRC32C
//	the rest  what format.appendHead has written
//
// with little-endian numbers. Each item has its own checksums, so one can be read without the others.
type block struct {
	heads, payloads []byte      // if it is in memory
	piece           io.ReaderAt // otherwise
	headBytes, size uint32
	items           uint16
	class           blockClass

	live uint16     // rows of the store that point to it; copies must not look at it
	kept *keptBlock // only Snapshot.WriteLocal, Spilled and ForgetKept may look at it, one at a time
}

const (
	blockItems = 256
	blockBytes = 256 << 10 // a block is full when it has so many
	// largePayload is the size from which a payload gets a block of its own, and so is never copied.
	largePayload = 32 << 10
	headPrefix   = 8 // size and checksum
)

func (b *block) memory() int64 { return int64(len(b.heads) + len(b.payloads)) }

// blockItem is an item of a block, with the offset of its head.
type blockItem struct {
	id uint64
	at uint32
}

// blockWriter makes one block after the other in the same memory.
type blockWriter struct {
	protofast.Writer // the heads
	items            []blockItem
	payloads         [][]byte
	payloadBytes     int

	options packedOptions
}

// hasRoom reports whether an item with a payload of this size may be added.
func (w *blockWriter) hasRoom(payload int) bool {
	return len(w.items) < blockItems && len(w.Buf)+w.payloadBytes < blockBytes &&
		payload < largePayload && (len(w.items) != 1 || w.payloadBytes < largePayload)
}

// begin begins the head of an item.
func (w *blockWriter) begin(id uint64, payload []byte) {
	w.items = append(w.items, blockItem{id, uint32(len(w.Buf))})
	w.Buf = binary.LittleEndian.AppendUint64(w.Buf, 0)
	w.number(id)
	w.number(uint64(w.payloadBytes))
	w.number(uint64(len(payload)))
	w.Buf = binary.LittleEndian.AppendUint32(w.Buf, crc32.Checksum(payload, base.Castagnoli))
	w.payloads = append(w.payloads, payload)
	w.payloadBytes += len(payload)
}

func (w *blockWriter) end() {
	head := w.Buf[w.items[len(w.items)-1].at:]
	binary.LittleEndian.PutUint32(head, uint32(len(head)-headPrefix))
	binary.LittleEndian.PutUint32(head[4:], crc32.Checksum(head[headPrefix:], base.Castagnoli))
}

// number appends in place, which unlike binary.AppendUvarint stores only the new length.
func (w *blockWriter) number(v uint64) {
	for ; v >= 0x80; v >>= 7 {
		w.Buf = append(w.Buf, byte(v)|0x80)
	}
	w.Buf = append(w.Buf, byte(v))
}

func (w *blockWriter) signed(v int64) { w.number(uint64(v<<1 ^ v>>63)) }
func (w *blockWriter) fixed(v uint64) { w.Buf = binary.LittleEndian.AppendUint64(w.Buf, v) }

func (w *blockWriter) text(s string) {
	if w.number(uint64(len(s))); s != "" {
		w.Buf = append(w.Buf, s...)
	}
}

func (w *blockWriter) bytes(b []byte) {
	w.number(uint64(len(b)))
	w.Buf = append(w.Buf, b...)
}

func (w *blockWriter) describe() *block {
	if w.Err != nil {
		panic(w.Err) // the fields were decoded from protobuf, so it can encode them
	}
	return &block{headBytes: uint32(len(w.Buf)), size: uint32(len(w.Buf) + w.payloadBytes), items: uint16(len(w.items))}
}

// toMemory returns the block that was written.
func (w *blockWriter) toMemory() *block {
	b := w.describe()
	b.heads, b.payloads = bytes.Clone(w.Buf), w.payloads[0]
	if len(w.payloads) > 1 {
		b.payloads = bytes.Join(w.payloads, nil)
	}
	return b
}

// toDisk is toMemory for a block that keep has stored; nil: it has not.
func (w *blockWriter) toDisk(keep func([]byte) io.ReaderAt) *block {
	b := w.describe()
	for _, payload := range w.payloads {
		w.Buf = append(w.Buf, payload...)
	}
	b.piece = keep(w.Buf)
	w.Buf = w.Buf[:b.headBytes]
	if b.piece == nil {
		return nil
	}
	return b
}

func (w *blockWriter) reset() {
	clear(w.payloads)
	w.Buf, w.items, w.payloads, w.payloadBytes = w.Buf[:0], w.items[:0], w.payloads[:0], 0
}

// cursor reads what the methods of a blockWriter have written. Past the end it is bad, and returns zeros.
type cursor struct {
	b   []byte
	at  int
	bad bool
}

// number is small enough to be inlined, unlike binary.Uvarint.
func (c *cursor) number() (v uint64) {
	for shift := uint(0); uint(c.at) < uint(len(c.b)) && shift < 64; shift += 7 {
		b := c.b[c.at]
		c.at++
		if v |= uint64(b&0x7f) << shift; b < 0x80 {
			return v
		}
	}
	c.bad = true
	return 0
}

func (c *cursor) signed() int64 {
	v := c.number()
	return int64(v>>1) ^ -int64(v&1)
}

// count reads how many things follow, of at least a byte each.
func (c *cursor) count() int {
	n := c.number()
	if n > uint64(len(c.b)-c.at) {
		c.bad = true
		return 0
	}
	return int(n)
}

func (c *cursor) take(n int) []byte {
	if n > len(c.b)-c.at {
		c.bad = true
		return make([]byte, n)
	}
	c.at += n
	return c.b[c.at-n : c.at]
}

func (c *cursor) fixed() uint64 { return binary.LittleEndian.Uint64(c.take(8)) }
func (c *cursor) bytes() []byte { return c.take(c.count()) }

// text returns a string without allocating if it is the same as last.
func (c *cursor) text(last string) string {
	if b := c.bytes(); string(b) != last {
		return string(b)
	}
	return last
}

// done reports whether all was read, and no more.
func (c *cursor) done() bool { return !c.bad && c.at == len(c.b) }
