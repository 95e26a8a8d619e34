package packed

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/base"
)

const (
	// minReadBytes is the size of the smallest read from disk. It is large enough for the head (all
	// fields except the payload) of most items.
	minReadBytes = 320
	// readAheadBytes is the size of a read during sequential access. Access counts as sequential if
	// an item starts at most maxReadGapBytes after the cached range, or before it, because lists read
	// the newest item first.
	readAheadBytes  = 32 << 10
	maxReadGapBytes = 8 << 10
	// readCostBytes is the fixed overhead of one disk read, expressed as the number of bytes that
	// cost as much to read.
	//
	// A block has one section for its items' fields and one for their payloads. Once the random
	// reads of a section have cost as much as reading all of it, the whole section is read into the
	// cache. Such random reads occur when retention removes the finished tasks of many queues.
	readCostBytes = 16 << 10
	// maxZeroCopyBytes decides whether a read from a block in memory copies the payload. If the
	// block's payloads total at most this size, the read returns a slice of the block instead. That
	// slice keeps all of the block's payloads alive, so one long-running task can retain this much
	// memory.
	maxZeroCopyBytes = 64 << 10
)

var errMalformed = errors.New("a block is malformed")

// zeroPayload substitutes for payloads that are not read. It is never written, so it takes no
// physical memory.
var zeroPayload [base.MaxPayload]byte

// blockReader reads packed items. It is not safe for concurrent use. The zero value is ready for
// use.
type blockReader struct {
	// There are two caches because an item's encoded fields are still in use while its payload is
	// read.
	encodedFieldsCache, payloadCache readCache
	// skipPayloadCopy lets readItem return a payload without copying it. The payload is then valid
	// only until the next call.
	skipPayloadCopy bool
}

// readCache holds the bytes that were last read from each of a few blocks on disk.
type readCache struct {
	windows           [8]readWindow
	nextWindowToEvict int
}

// readWindow is the cached range of one block.
type readWindow struct {
	block          *block
	offset         int // the offset of cachedBytes in the block
	cachedBytes    []byte
	cacheMissCount int
}

// evict removes a block from the caches, so that its file can be deleted.
func (r *blockReader) evict(b *block) {
	for _, cache := range [...]*readCache{&r.encodedFieldsCache, &r.payloadCache} {
		if w := cache.find(b); w != nil {
			w.block = nil
		}
	}
}

// readItem returns the encoded fields (the head) and the payload of the item that starts at offset
// at in the block. The fields are valid until the next call.
func (r *blockReader) readItem(b *block, id uint64, at int, part Part) (head, payload []byte, err error) {
	if head, err = r.readHead(b, at); err != nil {
		return nil, nil, err
	}
	fields := HeadReader{buf: head}
	storedID := fields.Uvarint()
	payloadOffset := fields.Uvarint()
	size := fields.Uvarint()
	sum := binary.LittleEndian.Uint32(fields.Take(4))
	if payloadBytes := uint64(b.size - b.headBytes); fields.sawMalformedInput || storedID != id || payloadOffset > payloadBytes || size > payloadBytes-payloadOffset {
		return nil, nil, errMalformed
	}
	switch {
	case size == 0:
	case part == WithoutPayload && size <= base.MaxPayload:
		payload = zeroPayload[:size]
	case b.diskReader != nil:
		payload, err = r.readPayload(b, int(b.headBytes)+int(payloadOffset), int(size), sum)
	case r.skipPayloadCopy || len(b.payloads) <= maxZeroCopyBytes || b.itemCount == 1:
		payload = b.payloads[payloadOffset : payloadOffset+size : payloadOffset+size]
	default:
		payload = bytes.Clone(b.payloads[payloadOffset : payloadOffset+size])
	}
	return head[fields.offset:], payload, err
}

// readHead returns the encoded fields (the head) of the item that starts at the given offset,
// without the size and checksum that precede them. It verifies the checksum if the block is on
// disk.
func (r *blockReader) readHead(b *block, at int) ([]byte, error) {
	prefix, err := r.readHeadRange(b, at, sizeAndChecksumBytes)
	if err != nil {
		return nil, err
	}
	size := binary.LittleEndian.Uint32(prefix)
	sum := binary.LittleEndian.Uint32(prefix[4:])
	head, err := r.readHeadRange(b, at, sizeAndChecksumBytes+int(size))
	if err != nil {
		return nil, err
	}
	head = head[sizeAndChecksumBytes:]
	if b.diskReader != nil {
		err = VerifyChecksum(head, sum)
	}
	return head, err
}

// readHeadRange returns size bytes at offset at of a block, from memory or from disk. The range
// must be within the block's first section, which holds the encoded fields (the heads) of its
// items.
func (r *blockReader) readHeadRange(b *block, at, size int) ([]byte, error) {
	switch {
	case at+size > int(b.headBytes):
		return nil, errMalformed
	case b.diskReader == nil:
		return b.heads[at : at+size], nil
	case size > BlockBytes: // bypass the cache, which would retain such a large buffer
		buf := make([]byte, size)
		return buf, ReadFull(b.diskReader, buf, int64(at))
	}
	return r.encodedFieldsCache.read(b, at, size, 0, int(b.headBytes))
}

// readPayload reads a payload from disk, and verifies its checksum.
func (r *blockReader) readPayload(b *block, at, size int, sum uint32) ([]byte, error) {
	if size >= maxReadGapBytes {
		buf := make([]byte, size)
		return buf, ReadChecked(b.diskReader, buf, int64(at), sum)
	}
	payload, err := r.payloadCache.read(b, at, size, int(b.headBytes), int(b.size))
	if err != nil {
		return nil, err
	}
	if !r.skipPayloadCopy {
		payload = bytes.Clone(payload)
	}
	return payload, VerifyChecksum(payload, sum)
}

// listItems returns all items that a block was written with, including those that have since been
// replaced or deleted.
func (r *blockReader) listItems(b *block) ([]blockItem, error) {
	all := make([]blockItem, 0, b.itemCount)
	for at := 0; at < int(b.headBytes); {
		head, err := r.readHead(b, at)
		if err != nil {
			return nil, err
		}
		id, _ := binary.Uvarint(head)
		all = append(all, blockItem{id, uint32(at)})
		at += sizeAndChecksumBytes + len(head)
	}
	return all, nil
}

func (c *readCache) find(b *block) *readWindow {
	for i := range c.windows {
		if w := &c.windows[i]; w.block == b {
			return w
		}
	}
	return nil
}

// read returns size bytes at offset at of a block. It may read ahead within the range from begin to
// end. The bytes are valid until the next call.
func (c *readCache) read(b *block, at, size, begin, end int) ([]byte, error) {
	w := c.find(b)
	if w == nil {
		w = &c.windows[c.nextWindowToEvict]
		c.nextWindowToEvict = (c.nextWindowToEvict + 1) % len(c.windows)
		*w = readWindow{block: b, offset: end, cachedBytes: w.cachedBytes[:0]}
		if cap(w.cachedBytes) > 2*BlockBytes {
			w.cachedBytes = nil
		}
	}
	if at < w.offset || at+size > w.offset+len(w.cachedBytes) {
		from := at
		n := minReadBytes
		w.cacheMissCount++
		switch {
		case at > w.offset && at <= w.offset+len(w.cachedBytes)+maxReadGapBytes:
			n = readAheadBytes
		case at < w.offset && len(w.cachedBytes) > 0 && at+maxReadGapBytes >= w.offset:
			to := max(w.offset, at+size)
			from = max(begin, min(at, to-readAheadBytes))
			n = to - from
		case (w.cacheMissCount-2)*readCostBytes >= end-begin:
			from = begin
			n = end - begin
		}
		n = max(at+size-from, min(n, end-from))
		w.offset = from
		w.cachedBytes = slices.Grow(w.cachedBytes[:0], n)[:n]
		if err := ReadFull(w.block.diskReader, w.cachedBytes, int64(from)); err != nil {
			w.block = nil
			return nil, err
		}
	}
	return w.cachedBytes[at-w.offset:][:size], nil
}
