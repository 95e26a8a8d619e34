package packed

import (
	"bytes"
	"io"
	"slices"
)

// This file avoids writing a task's payload to disk again when the task changes. Most changes leave
// the payload as it is. The new block for the changed task then refers to the payload's existing
// copy, and only the task's other fields need new disk space.
//
// To its readers, such a block has the usual format. Config.Join assembles it from ranges of old
// and new data on disk.

// minSharedPayloadBytes is the size of the smallest payload whose copy on disk is reused when its
// item changes. For a smaller payload, the saving is not worth the memory for an entry in
// packingState.payloadOnDiskByID.
const minSharedPayloadBytes = 512

// SharePayloads sets whether new blocks may refer to payloads that older blocks have already
// written to disk, instead of writing them again. It has no effect without Config.Join.
func (s *itemStore[T]) SharePayloads(allowed bool) {
	packing := s.packing
	packing.canSharePayloads = allowed && packing.config != nil && packing.config.Join != nil
}

// rememberPayloadOnDisk records where an item's payload is on disk, so that the payload need not be
// written again when the item's new version is packed. The argument item is that new version. Call
// rememberPayloadOnDisk before it replaces the stored version.
func (s *itemStore[T]) rememberPayloadOnDisk(p *page[T], id uint64, item *T) {
	packing := s.packing
	size := len(s.format.Payload(item))
	if size < minSharedPayloadBytes || !packing.canSharePayloads {
		return
	}
	loc, ok := p.locations.get(uint8(id))
	if !ok || s.blocks[loc.block].diskReader == nil {
		return
	}
	b := s.blocks[loc.block]
	head, err := s.reader().readHead(b, int(loc.offset()))
	if err != nil { // the block is corrupt, and the item is being repaired
		return
	}
	fields := HeadReader{buf: head}
	fields.Uvarint() // skip the ID
	payloadOffset := fields.Uvarint()
	n := fields.Uvarint()
	if n == uint64(size) {
		if packing.payloadOnDiskByID == nil {
			packing.payloadOnDiskByID = map[uint64]diskRange{}
		}
		packing.payloadOnDiskByID[id] = diskRange{b.diskReader, int64(b.headBytes) + int64(payloadOffset), int64(size)}
	}
}

// diskRange is a range of bytes on disk. offset is relative to the start of diskReader.
type diskRange struct {
	diskReader   io.ReaderAt
	offset, size int64
}

// toDiskWithSharedPayloads writes the current block to disk, and refers to the payloads that are
// already on disk instead of writing them again. It returns nil if the block has no such payloads,
// or if the disk is full.
func (p *packingState) toDiskWithSharedPayloads() *block {
	w := &p.writer
	if len(p.payloadOnDiskByID) == 0 || !slices.ContainsFunc(w.items, func(it blockItem) bool { return p.payloadOnDiskByID[it.id].size > 0 }) {
		return nil
	}
	b := w.newBlockWithoutData()
	// parts lists the ranges that make up the new block. A range with a nil diskReader refers to
	// w.Buf, which has not been written to disk yet.
	parts := []diskRange{{size: int64(b.headBytes)}}
	for i := 0; i < len(w.items); {
		run, n := p.takeContiguousPayloadRange(w.items[i:])
		if payloads := w.payloads[i : i+n]; !p.matchesPayloads(run, payloads) {
			run = diskRange{offset: int64(len(w.Buf))}
			for _, payload := range payloads {
				w.Buf = append(w.Buf, payload...)
				run.size += int64(len(payload))
			}
		}
		parts = append(parts, run)
		i += n
	}
	newExtent := p.config.Keep(w.Buf)
	w.Buf = w.Buf[:b.headBytes]
	if newExtent == nil {
		return nil
	}
	sections := make([]*io.SectionReader, len(parts))
	for i, part := range parts {
		if part.diskReader == nil {
			part.diskReader = newExtent
		}
		sections[i] = io.NewSectionReader(part.diskReader, part.offset, part.size)
	}
	b.diskReader = p.config.Join(sections)
	return b
}

// takeContiguousPayloadRange returns one range on disk that covers the payloads of the first n
// items. n is as large as possible, so the range ends before the first payload that is not adjacent
// to the previous one. The n items are removed from p.payloadOnDiskByID.
func (p *packingState) takeContiguousPayloadRange(items []blockItem) (run diskRange, n int) {
	for ; n < len(items); n++ {
		switch next := p.payloadOnDiskByID[items[n].id]; {
		case n == 0:
			run = next
		case next.diskReader == run.diskReader && next.offset == run.offset+run.size:
			run.size += next.size
		default:
			return run, n
		}
		delete(p.payloadOnDiskByID, items[n].id)
	}
	return run, n
}

// matchesPayloads reports whether a range on disk consists of exactly these payloads. They can
// differ if an item's payload has been replaced, or if the data on disk is corrupt.
func (p *packingState) matchesPayloads(run diskRange, payloads [][]byte) bool {
	p.scratch = slices.Grow(p.scratch[:0], int(run.size))[:run.size]
	rest := p.scratch
	ok := run.diskReader != nil && ReadFull(run.diskReader, p.scratch, run.offset) == nil
	for i := 0; ok && i < len(payloads); i++ {
		rest, ok = bytes.CutPrefix(rest, payloads[i])
	}
	return ok && len(rest) == 0
}
