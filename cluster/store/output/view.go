package output

import (
	"cmp"
	"context"
	"slices"
)

// maxPageChunks limits a page that consists of very small chunks.
const maxPageChunks = 8192

// Position is a position in the output of all attempts of a task.
type Position struct{ Fence, Offset uint64 }

// View is a snapshot of one task's output.
type View struct {
	reader  *Reader
	from    Position
	sources []locatedRun // sorted by position; among equals, the cheapest to read comes first
}

func (v *View) sort() {
	slices.SortStableFunc(v.sources, func(a, b locatedRun) int {
		return cmp.Or(cmp.Compare(a.fence, b.fence), cmp.Compare(a.offset, b.offset))
	})
}

// KeepOnly removes all attempts but one from the view.
func (v *View) KeepOnly(fence uint64) {
	v.sources = slices.DeleteFunc(v.sources, func(s locatedRun) bool { return s.fence != fence })
}

// Replace replaces an attempt's output in the view by the given chunks.
func (v *View) Replace(fence uint64, chunks []Chunk) {
	v.sources = slices.DeleteFunc(v.sources, func(s locatedRun) bool { return s.fence == fence })
	for _, c := range chunks {
		v.sources = append(v.sources, locatedRun{outputRun: newRun(c)})
	}
	v.sort()
}

// StopAtOpenGap truncates the view at the first gap that a running attempt's worker may still fill.
// It is for attempts with durable output. received is the output that the current leader has
// received from the worker.
//
// Such gaps occur because a leader that fails can leave any subset of the blocks of an
// unacknowledged call. Workers send output in order, so a gap is permanent only if the current
// leader has received output beyond it.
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
	Size    uint64 // bytes that the attempt is known to have written
	Missing uint64 // the part of Size that is not in the view
	Ended   bool   // Size is final
}

// Attempts returns the attempts that appear in the view, oldest first.
func (v *View) Attempts() []Attempt {
	var all []Attempt
	for i := range v.sources {
		s := &v.sources[i]
		if i == 0 || s.fence != v.sources[i-1].fence {
			all = append(all, Attempt{Fence: s.fence, Number: s.attempt})
		}
		if a := &all[len(all)-1]; !a.Ended {
			a.Missing += s.offset - min(s.offset, a.Size)
			a.Size, a.Ended = max(a.Size, s.end()), s.endsAttempt
		}
	}
	return all
}

// pageBuilder collects the chunks of one Read.
type pageBuilder struct {
	chunks         []Chunk
	position       Position
	remainingBytes uint64
}

// Read returns up to maxBytes of output from a position onward, in order and without duplicates,
// and the position after it. If a chunk starts after the end of the previous chunk, the output
// between them is missing. Read fails with ErrBusy or the context's error.
func (v *View) Read(ctx context.Context, from Position, maxBytes int) (chunks []Chunk, next Position, more bool, err error) {
	p := pageBuilder{position: from, remainingBytes: uint64(maxBytes)}
	var furthest extent // the current attempt's extent with the highest end offset so far
	for i := range v.sources {
		s := &v.sources[i]
		if s.fence < p.position.Fence {
			continue
		}
		if s.fence > p.position.Fence {
			p.position = Position{Fence: s.fence}
		}
		if s.fence != furthest.fence || s.end() > furthest.end() || (s.end() == furthest.end() && s.endsAttempt) {
			furthest = s.extent
		}
		if s.length > 0 && s.end() > p.position.Offset {
			if p.isFull() {
				return p.chunks, p.position, true, nil
			}
			data, err := v.reader.loadChunks(ctx, s)
			if err != nil || !p.add(data) {
				return p.chunks, p.position, true, err
			}
		}
		if i+1 == len(v.sources) || v.sources[i+1].fence != s.fence {
			p.finishAttempt(&furthest)
		}
	}
	return p.chunks, p.position, false, nil
}

func (p *pageBuilder) isFull() bool { return p.remainingBytes == 0 || len(p.chunks) >= maxPageChunks }

// add appends the parts of chunks that lie after the page's position, and reports whether they all
// fit.
func (p *pageBuilder) add(chunks []Chunk) bool {
	for _, c := range chunks {
		for c.end() > p.position.Offset {
			if p.isFull() {
				return false
			}
			part := c.sliceFrom(p.position.Offset)
			part = part.sliceBefore(part.Offset + p.remainingBytes)
			p.chunks = append(p.chunks, part)
			p.position.Offset = part.end()
			p.remainingBytes -= uint64(len(part.Data))
		}
	}
	return true
}

// finishAttempt marks the end of an attempt's output. If output is missing at the end, it appends
// an empty chunk to show that.
func (p *pageBuilder) finishAttempt(e *extent) {
	switch n := len(p.chunks); {
	case n > 0 && p.chunks[n-1].Fence == e.fence && p.position.Offset == e.end():
		p.chunks[n-1].End = e.endsAttempt
	case p.position.Offset < e.end(), p.position.Offset == e.end() && e.endsAttempt && e.end() > 0:
		p.chunks = append(p.chunks, Chunk{Task: e.task, Fence: e.fence, Attempt: e.attempt, Offset: e.end(), End: e.endsAttempt})
		p.position.Offset = e.end()
	}
	if e.endsAttempt {
		p.position = Position{Fence: e.fence + 1}
	}
}
