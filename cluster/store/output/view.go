package output

import (
	"cmp"
	"context"
	"slices"
)

// pageChunks bounds a page of very small chunks.
const pageChunks = 8192

// Position is a position in the output of all attempts of a task.
type Position struct{ Fence, Offset uint64 }

// View is the output of one task at one moment.
type View struct {
	r       *Reader
	from    Position
	sources []source // by position; among equals, the cheapest to read comes first
}

func (v *View) sort() {
	slices.SortStableFunc(v.sources, func(a, b source) int {
		return cmp.Or(cmp.Compare(a.fence, b.fence), cmp.Compare(a.offset, b.offset))
	})
}

// KeepOnly removes all attempts but one from the view.
func (v *View) KeepOnly(fence uint64) {
	v.sources = slices.DeleteFunc(v.sources, func(s source) bool { return s.fence != fence })
}

// Replace makes some chunks the output of their attempt in the view.
func (v *View) Replace(fence uint64, chunks []Chunk) {
	v.sources = slices.DeleteFunc(v.sources, func(s source) bool { return s.fence == fence })
	for _, c := range chunks {
		v.sources = append(v.sources, source{run: runOf(c)})
	}
	v.sort()
}

// StopAtOpenGap ends the view at a gap in a running attempt's durable output that its worker is going to fill.
// A leader that fails can leave any blocks of a call that it has not acknowledged. Workers send in order, so a
// gap is final only if this leader has received output beyond it.
func (v *View) StopAtOpenGap(fence uint64, received []Chunk) {
	var reached uint64
	if v.from.Fence == fence {
		reached = v.from.Offset
	}
	for _, c := range received {
		if c.Fence == fence {
			reached = max(reached, c.end())
		}
	}
	for i := range v.sources {
		switch s := &v.sources[i]; {
		case s.fence != fence:
		case s.offset > reached:
			v.sources = v.sources[:i]
			return
		default:
			reached = max(reached, s.end())
		}
	}
}

// Attempt describes the output of one attempt.
type Attempt struct {
	Fence   uint64
	Number  uint32
	Size    uint64 // bytes that it is known to have written
	Missing uint64 // the part of them that the view lacks
	Ended   bool   // it wrote no more than Size
}

// Attempts returns the attempts of which the view has a trace, oldest first.
func (v *View) Attempts() []Attempt {
	var all []Attempt
	for i := range v.sources {
		s := &v.sources[i]
		if i == 0 || s.fence != v.sources[i-1].fence {
			all = append(all, Attempt{Fence: s.fence, Number: s.attempt})
		}
		if a := &all[len(all)-1]; !a.Ended {
			a.Missing += s.offset - min(s.offset, a.Size)
			a.Size, a.Ended = max(a.Size, s.end()), s.last
		}
	}
	return all
}

// page collects the chunks of one Read.
type page struct {
	chunks []Chunk
	at     Position
	room   uint64
}

// Read returns up to a number of bytes from a position on, each byte once and in order, and the position
// after them. A chunk that begins after the end of the one before follows missing output. Errors: ErrBusy,
// and ctx's.
func (v *View) Read(ctx context.Context, from Position, most int) (chunks []Chunk, next Position, more bool, err error) {
	p := page{at: from, room: uint64(most)}
	var reached extent // the furthest of the present attempt
	for i := range v.sources {
		s := &v.sources[i]
		if s.fence < p.at.Fence {
			continue
		}
		if s.fence > p.at.Fence {
			p.at = Position{Fence: s.fence}
		}
		if s.fence != reached.fence || s.end() > reached.end() || s.end() == reached.end() && s.last {
			reached = s.extent
		}
		if s.length > 0 && s.end() > p.at.Offset {
			if p.full() {
				return p.chunks, p.at, true, nil
			}
			data, err := v.r.chunksOf(ctx, s)
			if err != nil || !p.add(data) {
				return p.chunks, p.at, true, err
			}
		}
		if i+1 == len(v.sources) || v.sources[i+1].fence != s.fence {
			p.finish(&reached)
		}
	}
	return p.chunks, p.at, false, nil
}

func (p *page) full() bool { return p.room == 0 || len(p.chunks) >= pageChunks }

// add appends the new part of some chunks, and reports whether all of it fitted.
func (p *page) add(chunks []Chunk) bool {
	for _, c := range chunks {
		for c.end() > p.at.Offset {
			if p.full() {
				return false
			}
			part := c.from(p.at.Offset)
			part = part.before(part.Offset + p.room)
			p.chunks, p.at.Offset, p.room = append(p.chunks, part), part.end(), p.room-uint64(len(part.Data))
		}
	}
	return true
}

// finish marks the end of an attempt's output, and missing output that no data follows.
func (p *page) finish(e *extent) {
	switch n := len(p.chunks); {
	case n > 0 && p.chunks[n-1].Fence == e.fence && p.at.Offset == e.end():
		p.chunks[n-1].End = e.last
	case p.at.Offset < e.end(), p.at.Offset == e.end() && e.last && e.end() > 0:
		p.chunks = append(p.chunks, Chunk{Task: e.task, Fence: e.fence, Attempt: e.attempt, Offset: e.end(), End: e.last})
		p.at.Offset = e.end()
	}
	if e.last {
		p.at = Position{Fence: e.fence + 1}
	}
}
