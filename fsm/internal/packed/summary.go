package packed

import (
	"slices"
	"sort"
)

// Under load, retention removes a finished task for each new one. Reading each of these tasks back
// would make the state machine wait for the disk. A block of finished items therefore keeps a
// summary of each item in memory, with the data that its removal needs. Summaries count towards the
// memory limit for blocks. They are not written to disk, and an item without a summary is read
// instead.

// Summary is the data about a finished item that stays in memory, so that the item can be removed
// without reading its block. A Summarizer defines its contents.
type Summary [14]byte

// Summarizer creates the summaries of the items of the class Finished.
type Summarizer[T any] interface {
	// Summarize returns the summary of an item, or false if it has none.
	Summarize(*T) (Summary, bool)
	// Release is called when the store discards a summary.
	Release(Summary)
}

// summaryRow is a summary together with the headPosition of its item.
type summaryRow struct {
	position uint16
	summary  Summary
}

const summaryRowBytes = 16

// headPosition compresses the offset of a head to 16 bits. Every head is at least headPrefixBytes
// long, so the heads of a block have distinct positions.
func headPosition(offset uint32) uint16 { return uint16(offset / headPrefixBytes) }

// SetSummarizer sets the summarizer for the blocks that are created from now on. Call it at most
// once.
func (s *pagedStore[T]) SetSummarizer(summarizer Summarizer[T]) { s.summarizer = summarizer }

// Summary returns the summary of an existing item, if it is packed and has one.
func (s *pagedStore[T]) Summary(id uint64) (summary Summary, ok bool) {
	_, loc, packed := s.find(id)
	if !packed {
		return summary, false
	}
	rows := s.blocks[loc.block].summaries
	position := headPosition(loc.offset())
	i := sort.Search(len(rows), func(i int) bool { return rows[i].position >= position })
	if i == len(rows) || rows[i].position != position {
		return summary, false
	}
	return rows[i].summary, true
}

// summarize creates the in-memory Summary of item, which must be the last item that was added to
// the block writer. It does so only if the item is finished and the memory limit allows it.
func (s *pagedStore[T]) summarize(item *T) {
	w := &s.packer.writer
	if s.summarizer == nil || w.class != Finished || s.packer.shouldSpill(Finished, s.packer.summaryBytes) {
		return
	}
	if summary, ok := s.summarizer.Summarize(item); ok {
		w.summaries = append(w.summaries, summaryRow{headPosition(w.items[len(w.items)-1].offset), summary})
	}
}

// attachSummaries copies the summaries that the writer has collected into a new block.
func (s *pagedStore[T]) attachSummaries(b *block) {
	b.summaries = slices.Clone(s.packer.writer.summaries)
	s.packer.summaryBytes += b.summaryBytes()
}

// releaseSummaries releases the summaries of a block that has been freed.
func (s *pagedStore[T]) releaseSummaries(b *block) {
	s.packer.summaryBytes -= b.summaryBytes()
	for _, row := range b.summaries {
		s.summarizer.Release(row.summary)
	}
}

func (b *block) summaryBytes() int64 { return int64(len(b.summaries) * summaryRowBytes) }
