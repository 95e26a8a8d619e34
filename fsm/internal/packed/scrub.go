package packed

import (
	"encoding/binary"
	"io"
	"slices"
)

// DiskBlock refers to a block on disk. It can be checked while its store changes, and keeps the
// block's file alive for as long as it is referenced.
type DiskBlock struct {
	block       *block
	blockNumber uint32
}

// BlockNumbers returns n such that every block of the store has a number from 0 to n-1. Some of
// these numbers may be unused.
func (s *itemStore[T]) BlockNumbers() int { return len(s.blocks) }

// DiskBlock returns the block with this number, if it exists and is on disk.
func (s *itemStore[T]) DiskBlock(number int) (DiskBlock, bool) {
	if number >= len(s.blocks) || s.blocks[number] == nil || s.blocks[number].diskReader == nil {
		return DiskBlock{}, false
	}
	return DiskBlock{s.blocks[number], uint32(number)}, true
}

// Size returns the size of the block in bytes.
func (d DiskBlock) Size() int { return int(d.block.size) }

// Check calls CheckBlock for this block.
func (d DiskBlock) Check(buf *[]byte) error {
	return CheckBlock(d.block.diskReader, d.block.headBytes, d.block.size, buf)
}

// CheckBlock reads a block from disk into buf, which it grows as needed, and verifies all of its checksums.
func CheckBlock(extent io.ReaderAt, headBytes, size uint32, buf *[]byte) error {
	*buf = slices.Grow((*buf)[:0], int(size))[:size]
	if err := ReadFull(extent, *buf, 0); err != nil {
		return err
	}
	payloads := (*buf)[headBytes:]
	for heads := (*buf)[:headBytes]; len(heads) > 0; {
		if len(heads) < sizeAndChecksumBytes || uint64(binary.LittleEndian.Uint32(heads)) > uint64(len(heads)-sizeAndChecksumBytes) {
			return errMalformed
		}
		fields := HeadReader{buf: heads[sizeAndChecksumBytes:][:binary.LittleEndian.Uint32(heads)]}
		if err := VerifyChecksum(fields.buf, binary.LittleEndian.Uint32(heads[4:])); err != nil {
			return err
		}
		fields.Uvarint() // skip the ID
		payloadOffset := fields.Uvarint()
		payloadSize := fields.Uvarint()
		sum := binary.LittleEndian.Uint32(fields.Take(4))
		if payloadBytes := uint64(len(payloads)); fields.sawMalformedInput || payloadOffset > payloadBytes || payloadSize > payloadBytes-payloadOffset {
			return errMalformed
		}
		if err := VerifyChecksum(payloads[payloadOffset:][:payloadSize], sum); err != nil {
			return err
		}
		heads = heads[sizeAndChecksumBytes+len(fields.buf):]
	}
	return nil
}
