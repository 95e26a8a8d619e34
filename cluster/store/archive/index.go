package archive

import (
	"encoding/binary"
	"slices"

	"github.com/taskraft/taskraft/cluster/store/segment"
	"github.com/taskraft/taskraft/fsm"
)

// bucketBits is the number of low bits that are dropped to group IDs into buckets. The tasks of a
// block come from queues with different retention times, so their IDs form a few clusters, which a
// single range would describe poorly.
const bucketBits = 10

// numberRange holds the minimum and maximum of a set of positive numbers. The zero value is the
// empty set.
type numberRange struct{ min, max uint64 }

func (e *numberRange) merge(o numberRange) {
	if o.max != 0 && (e.max == 0 || o.min < e.min) {
		e.min = o.min
	}
	e.max = max(e.max, o.max)
}

func (e *numberRange) add(n uint64) { e.merge(numberRange{n, n}) }

// recordBounds holds the count, and the ranges of IDs and times, of the records in a block or file.
type recordBounds struct {
	count                    uint64
	ids, submitted, finished numberRange
}

func (b *recordBounds) merge(o *recordBounds) {
	b.count += o.count
	b.ids.merge(o.ids)
	b.submitted.merge(o.submitted)
	b.finished.merge(o.finished)
}

func (b *recordBounds) append(to []byte) []byte {
	return appendNumbers(to, b.count, b.ids.min, b.ids.max, b.submitted.min, b.submitted.max, b.finished.min, b.finished.max)
}

func (b *recordBounds) read(c *segment.Cursor) {
	b.count = c.Number()
	for _, e := range [...]*numberRange{&b.ids, &b.submitted, &b.finished} {
		e.min, e.max = c.Number(), c.Number()
	}
}

// blockInfo describes a block of records. The block covers its whole span, even if records were
// erased from it.
type blockInfo struct {
	Span
	recordBounds
	buckets []uint64 // the distinct values of ID>>bucketBits among the records, ascending

	filterAt, recordsAt int64 // offsets in the file
}

func (e *blockInfo) add(t *fsm.Task) {
	e.count++
	e.ids.add(t.ID)
	e.submitted.add(uint64(t.SubmittedAt))
	e.finished.add(uint64(t.FinishedAt))
	if i, found := slices.BinarySearch(e.buckets, t.ID>>bucketBits); !found {
		e.buckets = slices.Insert(e.buckets, i, t.ID>>bucketBits)
	}
}

// idUpperBound considers only the block's task IDs that are at most high, and returns an upper
// bound on them. It returns 0 if the block cannot have such an ID.
func (e *blockInfo) idUpperBound(high uint64) uint64 {
	i, found := slices.BinarySearch(e.buckets, high>>bucketBits)
	switch {
	case high < e.ids.min || (i == 0 && !found):
		return 0
	case found:
		return min(high, e.ids.max)
	}
	return min(e.buckets[i-1]<<bucketBits|(1<<bucketBits-1), e.ids.max)
}

// append encodes all fields except the offsets.
func (e *blockInfo) append(to []byte) []byte {
	to = e.recordBounds.append(appendNumbers(to, e.From, e.To))
	to = binary.AppendUvarint(to, uint64(len(e.buckets)))
	last := uint64(0)
	for _, bucket := range e.buckets {
		to, last = binary.AppendUvarint(to, bucket-last), bucket
	}
	return to
}

func (e *blockInfo) read(c *segment.Cursor) {
	e.From, e.To = c.Number(), c.Number()
	e.recordBounds.read(c)
	e.buckets = make([]uint64, c.Count())
	last := uint64(0)
	for i := range e.buckets {
		last += c.Number()
		e.buckets[i] = last
	}
}

func appendNumbers(to []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		to = binary.AppendUvarint(to, n)
	}
	return to
}
