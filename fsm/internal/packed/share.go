package packed

import (
	"bytes"
	"io"
	"slices"
)

// Most changes to a task do not change its payload. If the payload is on disk, the task's next
// block shares it with the previous block, so a change needs disk space only for the head. Such a
// block has the usual format, but its extent is joined from sections of other extents.

// minSharedPayloadBytes is the payload size from which sharing is worth the memory for an entry in
// packer.payloadOrigins.
const minSharedPayloadBytes = 512

// SharePayloads sets whether new blocks may refer to payloads in older extents. It has no effect
// without Config.Join.
func (s *pagedStore[T]) SharePayloads(allowed bool) {
	packer := s.packer
	packer.canSharePayloads = allowed && packer.config != nil && packer.config.Join != nil
}

// recordPayloadOrigin stores where the payload of a packed item is on disk. Call it before a record
// replaces the item.
func (s *pagedStore[T]) recordPayloadOrigin(p *page[T], id uint64, item *T) {
	packer := s.packer
	size := len(s.format.Payload(item))
	if size < minSharedPayloadBytes || !packer.canSharePayloads {
		return
	}
	loc, ok := p.locations.get(uint8(id))
	if !ok || s.blocks[loc.block].extent == nil {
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
		if packer.payloadOrigins == nil {
			packer.payloadOrigins = map[uint64]extentRange{}
		}
		packer.payloadOrigins[id] = extentRange{b.extent, int64(b.headBytes) + int64(payloadOffset), int64(size)}
	}
}

// extentRange is a range of bytes within an extent.
type extentRange struct {
	extent       io.ReaderAt
	offset, size int64
}

// toDiskWithSharedPayloads writes the current block to disk, and refers to the payloads that are
// already on disk instead of writing them again. It returns nil if the block has no such payloads,
// or if the disk is full.
func (p *packer) toDiskWithSharedPayloads() *block {
	w := &p.writer
	if len(p.payloadOrigins) == 0 || !slices.ContainsFunc(w.items, func(it blockItem) bool { return p.payloadOrigins[it.id].size > 0 }) {
		return nil
	}
	b := w.newBlockWithoutData()
	parts := []extentRange{{size: int64(b.headBytes)}} // a range with a nil extent refers to w.Buf
	for i := 0; i < len(w.items); {
		run, n := p.takeContiguousPayloadRange(w.items[i:])
		if payloads := w.payloads[i : i+n]; !p.matchesPayloads(run, payloads) {
			run = extentRange{offset: int64(len(w.Buf))}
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
		if part.extent == nil {
			part.extent = newExtent
		}
		sections[i] = io.NewSectionReader(part.extent, part.offset, part.size)
	}
	b.extent = p.config.Join(sections)
	return b
}

// takeContiguousPayloadRange removes the payload origins of the leading items whose payloads are adjacent
// on disk. It returns the combined range, and the number of those items.
func (p *packer) takeContiguousPayloadRange(items []blockItem) (run extentRange, n int) {
	for ; n < len(items); n++ {
		switch next := p.payloadOrigins[items[n].id]; {
		case n == 0:
			run = next
		case next.extent == run.extent && next.offset == run.offset+run.size:
			run.size += next.size
		default:
			return run, n
		}
		delete(p.payloadOrigins, items[n].id)
	}
	return run, n
}

// matchesPayloads reports whether a range on disk consists of exactly these payloads. It may not,
// because a payload may have been replaced, or corrupted on disk.
func (p *packer) matchesPayloads(run extentRange, payloads [][]byte) bool {
	p.scratch = slices.Grow(p.scratch[:0], int(run.size))[:run.size]
	rest := p.scratch
	ok := run.extent != nil && ReadFull(run.extent, p.scratch, run.offset) == nil
	for i := 0; ok && i < len(payloads); i++ {
		rest, ok = bytes.CutPrefix(rest, payloads[i])
	}
	return ok && len(rest) == 0
}
