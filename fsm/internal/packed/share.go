package packed

import (
	"bytes"
	"io"
	"slices"
)

// Most changes to a task do not change its payload. If the payload is already on disk, the block
// that holds the changed task refers to that copy, so the change needs disk space only for the
// task's other fields. Such a block has the usual format, but Config.Join assembles it from ranges
// of old and new data on disk.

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

// rememberPayloadOnDisk remembers where on disk the stored version of an item has its payload, so
// that the block of the new version can refer to it. Call it before the new version, item, replaces
// the stored one.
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

// diskRange is a range of bytes on disk. offset is relative to the start of the reader extent.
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
	// Within parts, a range without a reader (extent is nil) refers to w.Buf, which is not on disk
	// yet.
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

// takeContiguousPayloadRange finds the longest prefix of items whose payloads are adjacent on disk,
// and removes these items from p.payloadOrigins. It returns the range that their payloads cover,
// and the number of those items.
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

// matchesPayloads reports whether a range on disk consists of exactly these payloads. It may not,
// because a payload may have been replaced, or corrupted on disk.
func (p *packingState) matchesPayloads(run diskRange, payloads [][]byte) bool {
	p.scratch = slices.Grow(p.scratch[:0], int(run.size))[:run.size]
	rest := p.scratch
	ok := run.diskReader != nil && ReadFull(run.diskReader, p.scratch, run.offset) == nil
	for i := 0; ok && i < len(payloads); i++ {
		rest, ok = bytes.CutPrefix(rest, payloads[i])
	}
	return ok && len(rest) == 0
}
