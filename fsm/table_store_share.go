package fsm

import (
	"bytes"
	"io"
	"slices"
)

// Most changes leave a task's payload as it is. If that is on disk, the task's next block shares it with the
// former one, so a change needs room only for the head. The block's format is the same: its piece is joined from
// sections of other pieces.

// leastSharedPayload is the size from which sharing is worth the memory that says where the payload is.
const leastSharedPayload = 512

// noteOrigin remembers where the payload of an item is that is about to lose its row.
func (s *store[T, F]) noteOrigin(p *page[T], id uint64, item *T) {
	var f F
	k, size := s.packer, len(f.payload(item))
	if size < leastSharedPayload || !k.shares {
		return
	}
	at, ok := p.rows.get(uint8(id))
	if !ok || s.blocks[at.block].piece == nil {
		return
	}
	b := s.blocks[at.block]
	head, err := s.reader().head(b, int(at.offset()))
	if err != nil { // it is being repaired
		return
	}
	c := cursor{b: head}
	if _, from, n := c.number(), c.number(), c.number(); n == uint64(size) {
		if k.origins == nil {
			k.origins = map[uint64]pieceRange{}
		}
		k.origins[id] = pieceRange{b.piece, int64(b.headBytes) + int64(from), int64(size)}
	}
}

// pieceRange is a range of a piece.
type pieceRange struct {
	piece    io.ReaderAt
	at, size int64
}

// toDiskSharing is blockWriter.toDisk for a block of which some payloads are on disk already; nil: none is, or
// there is no room.
func (k *packer) toDiskSharing() *block {
	w := &k.writer
	if len(k.origins) == 0 || !slices.ContainsFunc(w.items, func(it blockItem) bool { return k.origins[it.id].size > 0 }) {
		return nil
	}
	b := w.describe()
	parts := []pieceRange{{size: int64(b.headBytes)}} // without a piece: in w.Buf
	for i := 0; i < len(w.items); {
		run, n := k.takeRun(w.items[i:])
		if payloads := w.payloads[i : i+n]; !k.has(run, payloads) {
			run = pieceRange{at: int64(len(w.Buf))}
			for _, payload := range payloads {
				w.Buf, run.size = append(w.Buf, payload...), run.size+int64(len(payload))
			}
		}
		parts, i = append(parts, run), i+n
	}
	own := k.spill.Keep(w.Buf)
	if w.Buf = w.Buf[:b.headBytes]; own == nil {
		return nil
	}
	sections := make([]*io.SectionReader, len(parts))
	for i, part := range parts {
		if part.piece == nil {
			part.piece = own
		}
		sections[i] = io.NewSectionReader(part.piece, part.at, part.size)
	}
	b.piece = k.spill.Join(sections)
	return b
}

// takeRun removes the origins of the first n items, which follow each other in one piece, and returns them as one.
func (k *packer) takeRun(items []blockItem) (run pieceRange, n int) {
	for ; n < len(items); n++ {
		switch next := k.origins[items[n].id]; {
		case n == 0:
			run = next
		case next.piece == run.piece && next.at == run.at+run.size:
			run.size += next.size
		default:
			return run, n
		}
		delete(k.origins, items[n].id)
	}
	return run, n
}

// has reports whether a range on disk consists of these payloads. One may have been replaced, or damaged on disk.
func (k *packer) has(run pieceRange, payloads [][]byte) bool {
	k.scratch = slices.Grow(k.scratch[:0], int(run.size))[:run.size]
	rest, ok := k.scratch, run.piece != nil && readAll(run.piece, k.scratch, run.at) == nil
	for i := 0; ok && i < len(payloads); i++ {
		rest, ok = bytes.CutPrefix(rest, payloads[i])
	}
	return ok && len(rest) == 0
}
