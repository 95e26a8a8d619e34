package packed

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/base"
)

const (
	// minRead is the smallest read from disk, in bytes. It covers most heads.
	minRead = 320
	// readAhead is the size of a read during sequential access, which means that an item starts at most
	// readGap bytes after the cached range.
	readAhead = 32 << 10
	readGap   = 8 << 10
	// readCost is the overhead of one read, in bytes. Once random reads of a block have cost as much as reading
	// all of it, it is read whole. Retention over many queues causes such reads.
	readCost = 16 << 10
	// maxUncopiedPayloads is the total size up to which the payloads of a block in memory are returned without a copy.
	// One long-running task can therefore keep this much memory alive.
	maxUncopiedPayloads = 64 << 10
)

var errMalformed = errors.New("a block is malformed")

// zeros stands for payloads that are not read. It is never written, and so takes no physical memory.
var zeros [base.MaxPayload]byte

// blockReader reads packed items, for one goroutine. The zero value is ready for use.
type blockReader struct {
	heads, payloads readCache // separate, because a head is still in use while its payload is read
	lends           bool      // a payload, too, is valid only until the next call
}

// readCache holds the bytes that were last read from each of a few blocks on disk.
type readCache struct {
	all    [8]readWindow
	oldest int
}

// readWindow is the cached range of one block.
type readWindow struct {
	block *block
	at    int // the offset of b
	b     []byte
	reads int // cache misses for this block
}

// forget drops a block from the caches, so that its file can be deleted.
func (r *blockReader) forget(b *block) {
	for _, part := range [...]*readCache{&r.heads, &r.payloads} {
		if w := part.find(b); w != nil {
			w.block = nil
		}
	}
}

// item returns the fields and the payload of the item whose head is at an offset. The head is valid until the next
// call.
func (r *blockReader) item(b *block, id uint64, at int, part Part) (head, payload []byte, err error) {
	if head, err = r.head(b, at); err != nil {
		return nil, nil, err
	}
	fields := HeadReader{b: head}
	found := fields.Uvarint()
	from := fields.Uvarint()
	size := fields.Uvarint()
	sum := binary.LittleEndian.Uint32(fields.Take(4))
	if all := uint64(b.size - b.headBytes); fields.bad || found != id || from > all || size > all-from {
		return nil, nil, errMalformed
	}
	switch {
	case size == 0:
	case part == WithoutPayload && size <= base.MaxPayload:
		payload = zeros[:size]
	case b.extent != nil:
		payload, err = r.payload(b, int(b.headBytes)+int(from), int(size), sum)
	case r.lends || len(b.payloads) <= maxUncopiedPayloads || b.items == 1:
		payload = b.payloads[from : from+size : from+size]
	default:
		payload = bytes.Clone(b.payloads[from : from+size])
	}
	return head[fields.at:], payload, err
}

// head returns the head at an offset, without its prefix.
func (r *blockReader) head(b *block, at int) ([]byte, error) {
	prefix, err := r.headBytes(b, at, headPrefix)
	if err != nil {
		return nil, err
	}
	size := binary.LittleEndian.Uint32(prefix)
	sum := binary.LittleEndian.Uint32(prefix[4:])
	head, err := r.headBytes(b, at, headPrefix+int(size))
	if err != nil {
		return nil, err
	}
	head = head[headPrefix:]
	if b.extent != nil {
		err = VerifyChecksum(head, sum)
	}
	return head, err
}

// headBytes returns a range of the heads of a block, from memory or from disk.
func (r *blockReader) headBytes(b *block, at, size int) ([]byte, error) {
	switch {
	case at+size > int(b.headBytes):
		return nil, errMalformed
	case b.extent == nil:
		return b.heads[at : at+size], nil
	case size > BlockBytes: // the cache would keep its memory
		own := make([]byte, size)
		return own, ReadFull(b.extent, own, int64(at))
	}
	return r.heads.read(b, at, size, 0, int(b.headBytes))
}

// payload reads a payload from disk.
func (r *blockReader) payload(b *block, at, size int, sum uint32) ([]byte, error) {
	if size >= readGap {
		own := make([]byte, size)
		return own, ReadChecked(b.extent, own, int64(at), sum)
	}
	payload, err := r.payloads.read(b, at, size, int(b.headBytes), int(b.size))
	if err != nil {
		return nil, err
	}
	if !r.lends {
		payload = bytes.Clone(payload)
	}
	return payload, VerifyChecksum(payload, sum)
}

// items lists all items that a block was written with, including those that have since left it.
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

func (c *readCache) find(b *block) *readWindow {
	for i := range c.all {
		if w := &c.all[i]; w.block == b {
			return w
		}
	}
	return nil
}

// read returns size bytes from offset at of a block. It may read ahead within the range from begin to end. The bytes
// are valid until the next call.
func (c *readCache) read(b *block, at, size, begin, end int) ([]byte, error) {
	w := c.find(b)
	if w == nil {
		w = &c.all[c.oldest]
		c.oldest = (c.oldest + 1) % len(c.all)
		*w = readWindow{block: b, at: end, b: w.b[:0]}
		if cap(w.b) > 2*BlockBytes {
			w.b = nil
		}
	}
	if at < w.at || at+size > w.at+len(w.b) {
		from := at
		n := minRead
		w.reads++
		switch {
		case at > w.at && at <= w.at+len(w.b)+readGap:
			n = readAhead
		case (w.reads-2)*readCost >= end-begin:
			from = begin
			n = end - begin
		}
		n = max(size, min(n, end-from))
		w.at = from
		w.b = slices.Grow(w.b[:0], n)[:n]
		if err := ReadFull(w.block.extent, w.b, int64(from)); err != nil {
			w.block = nil
			return nil, err
		}
	}
	return w.b[at-w.at:][:size], nil
}
