package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/base"
)

// itemPart is how much of a packed item is read.
type itemPart bool

const (
	withPayload    itemPart = true
	withoutPayload itemPart = false // zeros of the same length stand for it
)

const (
	// leastRead is enough for most heads.
	leastRead = 320
	// readAhead is how much is read at a time while items are wanted in their order: each at most
	// readGap behind what was read for the one before.
	readAhead = 32 << 10
	readGap   = 8 << 10
	// readCost is how many bytes take as long to read as one more call. Once the calls for a block have cost as much
	// as reading all of it, that is done: retention over many queues removes a block's tasks in no order.
	readCost = 16 << 10
	// sharedPayloads is the size up to which the payloads of a block in memory are not copied. They all stay
	// as long as one task uses its own, so a task that runs for long may keep this much.
	sharedPayloads = 64 << 10
)

var errMalformed = errors.New("a block is malformed")

// zeros is never written, and so takes no memory.
var zeros [MaxPayload]byte

// blockReader reads packed items, for one goroutine. The zero value is ready for use.
type blockReader struct {
	heads, payloads windows // apart, because a head is still in use while its payload is read
	taskReader
}

// windows are what was last read of a few blocks on disk.
type windows struct {
	all    [8]window
	oldest int
}

type window struct {
	of    *block
	at    int // the offset of b
	b     []byte
	reads int
}

// scanningReader returns one whose items are valid only until it reads the next.
func scanningReader() *blockReader {
	return &blockReader{taskReader: taskReader{into: new(taskBuffer)}}
}

// forget lets go of a block, so that its file can go.
func (r *blockReader) forget(b *block) {
	for _, part := range [...]*windows{&r.heads, &r.payloads} {
		if w := part.find(b); w != nil {
			w.of = nil
		}
	}
}

// item returns what the format has written for an item. The head is valid until the next call.
func (r *blockReader) item(b *block, id uint64, at int, part itemPart) (head, payload []byte, err error) {
	if head, err = r.head(b, at); err != nil {
		return nil, nil, err
	}
	c := cursor{b: head}
	found, from, size, sum := c.number(), c.number(), c.number(), binary.LittleEndian.Uint32(c.take(4))
	if all := uint64(b.size - b.headBytes); c.bad || found != id || from > all || size > all-from {
		return nil, nil, errMalformed
	}
	switch {
	case size == 0:
	case part == withoutPayload && size <= MaxPayload:
		payload = zeros[:size]
	case b.piece != nil:
		payload, err = r.payload(b, int(b.headBytes)+int(from), int(size), sum)
	case len(b.payloads) <= sharedPayloads || b.items == 1:
		payload = b.payloads[from : from+size : from+size]
	default:
		payload = bytes.Clone(b.payloads[from : from+size])
	}
	return head[c.at:], payload, err
}

// head returns the head at an offset, without its prefix.
func (r *blockReader) head(b *block, at int) ([]byte, error) {
	prefix, err := r.ofHeads(b, at, headPrefix)
	if err != nil {
		return nil, err
	}
	size, sum := binary.LittleEndian.Uint32(prefix), binary.LittleEndian.Uint32(prefix[4:])
	head, err := r.ofHeads(b, at, headPrefix+int(size))
	if err != nil {
		return nil, err
	}
	if head = head[headPrefix:]; b.piece != nil {
		err = verify(head, sum)
	}
	return head, err
}

func (r *blockReader) ofHeads(b *block, at, size int) ([]byte, error) {
	switch {
	case at+size > int(b.headBytes):
		return nil, errMalformed
	case b.piece == nil:
		return b.heads[at : at+size], nil
	}
	return r.heads.read(b, at, size, 0, int(b.headBytes))
}

// payload reads a payload from disk into memory of its own.
func (r *blockReader) payload(b *block, at, size int, sum uint32) ([]byte, error) {
	if size >= readGap {
		own := make([]byte, size)
		return own, readChecked(b.piece, own, int64(at), sum)
	}
	payload, err := r.payloads.read(b, at, size, int(b.headBytes), int(b.size))
	if err != nil {
		return nil, err
	}
	return bytes.Clone(payload), verify(payload, sum)
}

// items lists the items that a block was written with.
func (r *blockReader) items(b *block) ([]blockItem, error) {
	all := make([]blockItem, 0, b.items)
	for at := 0; at < int(b.headBytes); {
		head, err := r.head(b, at)
		if err != nil {
			return nil, err
		}
		id, _ := binary.Uvarint(head)
		all = append(all, blockItem{id, uint32(at)})
		at += headPrefix + len(head)
	}
	return all, nil
}

func (x *windows) find(b *block) *window {
	for i := range x.all {
		if w := &x.all[i]; w.of == b {
			return w
		}
	}
	return nil
}

// read returns bytes of the part of a block from begin to end. They are valid until the next call.
func (x *windows) read(b *block, at, size, begin, end int) ([]byte, error) {
	w := x.find(b)
	if w == nil {
		w, x.oldest = &x.all[x.oldest], (x.oldest+1)%len(x.all)
		if *w = (window{of: b, at: end, b: w.b[:0]}); cap(w.b) > 2*blockBytes {
			w.b = nil
		}
	}
	if at < w.at || at+size > w.at+len(w.b) {
		from, n := at, leastRead
		switch w.reads++; {
		case at > w.at && at <= w.at+len(w.b)+readGap:
			n = readAhead
		case (w.reads-2)*readCost >= end-begin:
			from, n = begin, end-begin
		}
		n = max(size, min(n, end-from))
		w.at, w.b = from, slices.Grow(w.b[:0], n)[:n]
		if err := readAll(w.of.piece, w.b, int64(from)); err != nil {
			w.of = nil
			return nil, err
		}
	}
	return w.b[at-w.at:][:size], nil
}

// readAll reads b at an offset.
func readAll(r io.ReaderAt, b []byte, at int64) error {
	if n, err := r.ReadAt(b, at); n < len(b) {
		return fmt.Errorf("%d of %d bytes: %w", n, len(b), err)
	}
	return nil
}

// readChecked is readAll for bytes that must have this CRC32C.
func readChecked(r io.ReaderAt, b []byte, at int64, sum uint32) error {
	if err := readAll(r, b, at); err != nil {
		return err
	}
	return verify(b, sum)
}

func verify(b []byte, sum uint32) error {
	if got := crc32.Checksum(b, base.Castagnoli); got != sum {
		return fmt.Errorf("checksum %x, want %x", got, sum)
	}
	return nil
}
