package packed

import (
	"bytes"
	"io"
	"slices"
)

// Most changes leave a task's payload as it is. If that is on disk, the task's next block shares it with the
// former one, so a change needs room only for the head. The block's format is the same: its extent is joined from
// sections of other extents.

// leastSharedPayload is the size from which sharing is worth the memory that says where the payload is.
const leastSharedPayload = 512

// SharePayloads says whether new blocks may refer to payloads in older extents. It has no effect without Config.Join.
func (s *Store[T]) SharePayloads(allowed bool) {
	k := s.packer
	k.shares = allowed && k.config != nil && k.config.Join != nil
}

// noteOrigin remembers where on disk the payload of a packed item is, before a record replaces the item.
func (s *Store[T]) noteOrigin(p *page[T], id uint64, item *T) {
	k, size := s.packer, len(s.format.Payload(item))
	if size < leastSharedPayload || !k.shares {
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
	c := HeadReader{b: head}
	c.Uvarint() // the ID
	from := c.Uvarint()
	n := c.Uvarint()
	if n == uint64(size) {
		if k.origins == nil {
			k.origins = map[uint64]extentRange{}
		}
		k.origins[id] = extentRange{b.extent, int64(b.headBytes) + int64(from), int64(size)}
	}
}

// extentRange is a range of bytes within an extent.
type extentRange struct {
	extent   io.ReaderAt
	at, size int64
}

// toDiskSharing writes the current block to disk without the payloads that are already there. It returns nil if there
// are no such payloads, or if the disk is full.
func (k *packer) toDiskSharing() *block {
	w := &k.writer
	if len(k.origins) == 0 || !slices.ContainsFunc(w.items, func(it blockItem) bool { return k.origins[it.id].size > 0 }) {
		return nil
	}
	b := w.describe()
	parts := []extentRange{{size: int64(b.headBytes)}} // without an extent: in w.Buf
	for i := 0; i < len(w.items); {
		run, n := k.takeRun(w.items[i:])
		if payloads := w.payloads[i : i+n]; !k.holdsPayloads(run, payloads) {
			run = extentRange{at: int64(len(w.Buf))}
			for _, payload := range payloads {
				w.Buf = append(w.Buf, payload...)
				run.size = run.size + int64(len(payload))
			}
		}
		parts = append(parts, run)
		i = i + n
	}
	own := k.config.Keep(w.Buf)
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
	b.extent = k.config.Join(sections)
	return b
}

// takeRun removes the origins of the leading items whose payloads are adjacent on disk. It returns their combined range
// and their number.
func (k *packer) takeRun(items []blockItem) (run extentRange, n int) {
	for ; n < len(items); n++ {
		switch next := k.origins[items[n].id]; {
		case n == 0:
			run = next
		case next.extent == run.extent && next.at == run.at+run.size:
			run.size += next.size
		default:
			return run, n
		}
		delete(k.origins, items[n].id)
	}
	return run, n
}

// holdsPayloads reports whether a range on disk consists of exactly these payloads. A payload may have been replaced,
// or damaged on disk.
func (k *packer) holdsPayloads(run extentRange, payloads [][]byte) bool {
	k.scratch = slices.Grow(k.scratch[:0], int(run.size))[:run.size]
	rest, ok := k.scratch, run.extent != nil && ReadAll(run.extent, k.scratch, run.at) == nil
	for i := 0; ok && i < len(payloads); i++ {
		rest, ok = bytes.CutPrefix(rest, payloads[i])
	}
	return ok && len(rest) == 0
}
