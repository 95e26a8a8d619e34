package packed

import (
	"bytes"
	"io"
	"slices"
)

// Most changes leave a task's payload as it is. If that is on disk, the task's next block shares it with the
// former one, so a change needs room only for the head. The block's format is the same: its extent is joined from
// sections of other extents.

// minSharedPayload is the size from which sharing is worth the memory for an entry in packer.origins.
const minSharedPayload = 512

// SharePayloads says whether new blocks may refer to payloads in older extents. It has no effect without Config.Join.
func (s *pagedStore[T]) SharePayloads(allowed bool) {
	packer := s.packer
	packer.shares = allowed && packer.config != nil && packer.config.Join != nil
}

// noteOrigin remembers where on disk the payload of a packed item is, before a record replaces the item.
func (s *pagedStore[T]) noteOrigin(p *page[T], id uint64, item *T) {
	packer := s.packer
	size := len(s.format.Payload(item))
	if size < minSharedPayload || !packer.shares {
		return
	}
	at, ok := p.locations.get(uint8(id))
	if !ok || s.blocks[at.block].extent == nil {
		return
	}
	b := s.blocks[at.block]
	head, err := s.reader().head(b, int(at.offset()))
	if err != nil { // it is being repaired
		return
	}
	fields := HeadReader{b: head}
	fields.Uvarint() // the ID
	from := fields.Uvarint()
	n := fields.Uvarint()
	if n == uint64(size) {
		if packer.origins == nil {
			packer.origins = map[uint64]extentRange{}
		}
		packer.origins[id] = extentRange{b.extent, int64(b.headBytes) + int64(from), int64(size)}
	}
}

// extentRange is a range of bytes within an extent.
type extentRange struct {
	extent   io.ReaderAt
	at, size int64
}

// toDiskSharing writes the current block to disk without the payloads that are already there. It returns nil if there
// are no such payloads, or if the disk is full.
func (p *packer) toDiskSharing() *block {
	w := &p.writer
	if len(p.origins) == 0 || !slices.ContainsFunc(w.items, func(it blockItem) bool { return p.origins[it.id].size > 0 }) {
		return nil
	}
	b := w.describe()
	parts := []extentRange{{size: int64(b.headBytes)}} // without an extent: in w.Buf
	for i := 0; i < len(w.items); {
		run, n := p.takeRun(w.items[i:])
		if payloads := w.payloads[i : i+n]; !p.holdsPayloads(run, payloads) {
			run = extentRange{at: int64(len(w.Buf))}
			for _, payload := range payloads {
				w.Buf = append(w.Buf, payload...)
				run.size += int64(len(payload))
			}
		}
		parts = append(parts, run)
		i += n
	}
	own := p.config.Keep(w.Buf)
	w.Buf = w.Buf[:b.headBytes]
	if own == nil {
		return nil
	}
	sections := make([]*io.SectionReader, len(parts))
	for i, part := range parts {
		if part.extent == nil {
			part.extent = own
		}
		sections[i] = io.NewSectionReader(part.extent, part.at, part.size)
	}
	b.extent = p.config.Join(sections)
	return b
}

// takeRun removes the origins of the leading items whose payloads are adjacent on disk. It returns their combined range
// and their number.
func (p *packer) takeRun(items []blockItem) (run extentRange, n int) {
	for ; n < len(items); n++ {
		switch next := p.origins[items[n].id]; {
		case n == 0:
			run = next
		case next.extent == run.extent && next.at == run.at+run.size:
			run.size += next.size
		default:
			return run, n
		}
		delete(p.origins, items[n].id)
	}
	return run, n
}

// holdsPayloads reports whether a range on disk consists of exactly these payloads. A payload may have been replaced,
// or damaged on disk.
func (p *packer) holdsPayloads(run extentRange, payloads [][]byte) bool {
	p.scratch = slices.Grow(p.scratch[:0], int(run.size))[:run.size]
	rest := p.scratch
	ok := run.extent != nil && ReadFull(run.extent, p.scratch, run.at) == nil
	for i := 0; ok && i < len(payloads); i++ {
		rest, ok = bytes.CutPrefix(rest, payloads[i])
	}
	return ok && len(rest) == 0
}
