package packed

import (
	"slices"
	"sort"
)

// Under load, retention removes a finished task for each new one. Reading each back would make the owner of the store wait
// for the disk. So a block of finished items keeps in memory what their removal needs. Summaries count as blocks in
// memory, within the same limit, and are not stored: an item without one is read.

// Summary is what a Summarizer remembers of one packed item.
type Summary [14]byte

// Summarizer makes the summaries of the items of the class Finished.
type Summarizer[T any] interface {
	// Summarize returns the summary of an item, or false if it has none.
	Summarize(*T) (Summary, bool)
	// Release says that a summary is no longer kept.
	Release(Summary)
}

// summaryRow is a summary with the place of its item in their block.
type summaryRow struct {
	position uint16
	summary  Summary
}

const summaryRowBytes = 16

// headPosition shortens the offset of a head. Each head has a prefix, so their places differ.
func headPosition(offset uint32) uint16 { return uint16(offset / headPrefixBytes) }

// SetSummarizer applies to the blocks that are made from now on. Call it at most once.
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

// summarize notes the summary of the item that the writer has begun last.
func (s *pagedStore[T]) summarize(item *T) {
	w := &s.packer.writer
	if s.summarizer == nil || w.class != Finished || s.packer.shouldSpill(Finished, s.packer.summaryBytes) {
		return
	}
	if summary, ok := s.summarizer.Summarize(item); ok {
		w.summaries = append(w.summaries, summaryRow{headPosition(w.items[len(w.items)-1].offset), summary})
	}
}

// attachSummaries gives a new block the summaries that the writer has collected.
func (s *pagedStore[T]) attachSummaries(b *block) {
	b.summaries = slices.Clone(s.packer.writer.summaries)
	s.packer.summaryBytes += b.summaryBytes()
}

// releaseSummaries follows the end of a block.
func (s *pagedStore[T]) releaseSummaries(b *block) {
	s.packer.summaryBytes -= b.summaryBytes()
	for _, row := range b.summaries {
		s.summarizer.Release(row.summary)
	}
}

func (b *block) summaryBytes() int64 { return int64(len(b.summaries) * summaryRowBytes) }
