package events

import "encoding/binary"

// maxChunkBytes is the size at which a chunk in memory, and therefore a block on disk, is full. The
// last record may extend past it.
const maxChunkBytes = 64 << 10

// chunk is a run of records in memory. It covers the entries in [from, to]. An entry without a
// record had no events. data is append-only, because readers hold slices of it.
type chunk struct {
	from, to uint64
	events   int
	data     []byte
}

// newChunk returns an empty chunk that starts after entry last.
func newChunk(last uint64) *chunk {
	return &chunk{from: last + 1, to: last, data: make([]byte, 0, maxChunkBytes+maxChunkBytes/16)}
}

func (c *chunk) add(index uint64, record []byte, events int) {
	c.data = append(binary.AppendUvarint(c.data, uint64(len(record))), record...)
	c.to = index
	c.events += events
}

// offsetOfEntry returns the offset in records of the first record whose entry is at least index.
func offsetOfEntry(records []byte, index uint64) int {
	rest := records
	for len(rest) > 0 {
		record, after, ok := cutRecord(rest)
		if !ok || recordIndex(record) >= index {
			break
		}
		rest = after
	}
	return len(records) - len(rest)
}
