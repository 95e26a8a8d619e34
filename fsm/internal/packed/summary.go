package packed

import (
	"slices"
	"sort"
)

// This file lets retention remove a finished task without reading the task from disk. Under load,
// retention removes one finished task for each new one, and so many reads would stall the state
// machine.
//
// A block of finished items therefore keeps a few bytes in memory for each item, called its
// summary. The summary has the data that is needed to remove the item. Summaries count towards the
// memory limit for blocks, and are not written to disk. An item without a summary must be read
// before it is removed.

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

// summaryRow is the in-memory Summary of one item, together with the item's offset in its block,
// compressed to 16 bits.
type summaryRow struct {
	compressedItemOffset uint16
	summary              Summary
}

const summaryRowBytes = 16

// compressItemOffset reduces an item's offset in its block to 16 bits, by dividing it by
// sizeAndChecksumBytes. Every item takes at least that many bytes, so the items of a block have
// distinct results.
func compressItemOffset(offset uint32) uint16 { return uint16(offset / sizeAndChecksumBytes) }

// SetSummarizer sets the summarizer for the blocks that are created from now on. Call it at most
// once.
func (s *itemStore[T]) SetSummarizer(summarizer Summarizer[T]) { s.summarizer = summarizer }

// Summary returns the summary of an existing item, if it is packed and has one.
func (s *itemStore[T]) Summary(id uint64) (summary Summary, ok bool) {
	_, loc, packed := s.find(id)
	if !packed {
		return summary, false
	}
	rows := s.blocks[loc.block].summaries
	position := compressItemOffset(loc.offset())
	i := sort.Search(len(rows), func(i int) bool { return rows[i].compressedItemOffset >= position })
	if i == len(rows) || rows[i].compressedItemOffset != position {
		return summary, false
	}
	return rows[i].summary, true
}

// summarize creates the in-memory Summary of item, which must be the last item that was added to
// the block writer. It does so only if the item is finished and the memory limit allows it.
func (s *itemStore[T]) summarize(item *T) {
	w := &s.packing.writer
	if s.summarizer == nil || w.class != Finished || s.packing.shouldWriteBlocksToDisk(Finished, s.packing.summaryBytes) {
		return
	}
	if summary, ok := s.summarizer.Summarize(item); ok {
		w.itemSummaries = append(w.itemSummaries, summaryRow{compressItemOffset(w.items[len(w.items)-1].offset), summary})
	}
}

// attachSummaries copies the summaries that the writer has collected into a new block.
func (s *itemStore[T]) attachSummaries(b *block) {
	b.summaries = slices.Clone(s.packing.writer.itemSummaries)
	s.packing.summaryBytes += b.summaryBytes()
}

// releaseSummaries releases the summaries of a block that has been freed.
func (s *itemStore[T]) releaseSummaries(b *block) {
	s.packing.summaryBytes -= b.summaryBytes()
	for _, row := range b.summaries {
		s.summarizer.Release(row.summary)
	}
}

func (b *block) summaryBytes() int64 { return int64(len(b.summaries) * summaryRowBytes) }
