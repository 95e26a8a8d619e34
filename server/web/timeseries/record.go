package timeseries

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
)

// A record is the encoding of one Step. It consists of:
//   - a CRC-32C of the remaining bytes
//   - the length of the body
//   - the body: a version, followed by the fields of the Step as varints
//
// A string is prefixed with its length, and a list with its number of items. The queues' attempt
// statistics come last, so that a version of Taskraft that does not know them can still read the
// rest.
const (
	slotBytes         = 4 << 10
	recordHeaderBytes = 6
	recordVersion     = 1
	// maxQueuesBytes is how much of a record the list of queues may fill. The rest is left for the
	// statistics by task kind.
	maxQueuesBytes = slotBytes * 5 / 8
	// reservedAttemptsBytes is the most space that the statistics by task kind must leave free for
	// the queues' attempt statistics.
	reservedAttemptsBytes = slotBytes / 4
	// maxItemBytes is an upper bound on the encoded size of one item in the list of queues or of
	// task kinds.
	maxItemBytes = 512
)

var (
	castagnoli     = crc32.MakeTable(crc32.Castagnoli)
	errCorruptStep = errors.New("corrupt step in chart history")
)

// encodeStep encodes a step as a record that fits into a slot, by omitting the least busy queues
// and kinds. The step must be sorted.
func encodeStep(s *Step) []byte {
	b := make([]byte, recordHeaderBytes, 256)
	b = append(b, recordVersion)
	for _, n := range []uint64{uint64(s.At), s.Watched, s.Submitted, s.Succeeded, s.Dead, s.Cancelled, s.Busy, s.Oldest, s.Term} {
		b = binary.AppendUvarint(b, n)
	}
	b = appendText(b, s.Leader)
	var list []byte
	n := 0
	for _, q := range s.Queues {
		if len(b)+len(list)+maxItemBytes > maxQueuesBytes {
			break
		}
		list = appendText(list, q.Name)
		list = binary.AppendUvarint(binary.AppendUvarint(list, q.Ended), q.Busy)
		n++
	}
	b = append(binary.AppendUvarint(b, uint64(n)), list...)
	named := s.Queues[:n]
	reserved := len(appendAttempts(nil, named, reservedAttemptsBytes))
	list, n = nil, 0
	for i := range s.Kinds {
		if len(b)+len(list)+maxItemBytes+reserved > slotBytes {
			break
		}
		list = appendText(list, s.Kinds[i].Name)
		list = appendHistogram(list, s.Kinds[i].Runs[:])
		n++
	}
	b = append(binary.AppendUvarint(b, uint64(n)), list...)
	b = appendAttempts(b, named, slotBytes)
	binary.LittleEndian.PutUint16(b[4:], uint16(len(b)-recordHeaderBytes))
	binary.LittleEndian.PutUint32(b, crc32.Checksum(b[4:], castagnoli))
	return b
}

// appendAttempts appends the attempt statistics of each queue that has any, prefixed with the
// queue's index in queues. It stops before b would exceed limit bytes.
func appendAttempts(b []byte, queues []Queue, limit int) []byte {
	for i, q := range queues {
		if a := q.Attempts; a != nil {
			longer := binary.AppendUvarint(binary.AppendUvarint(b, uint64(i)), a.Failed)
			longer = appendHistogram(appendHistogram(longer, a.Runs[:]), a.Waits[:])
			if len(longer) > limit {
				break
			}
			b = longer
		}
	}
	return b
}

// maxTextBytes is the length at which names are truncated. Valid queue names and kinds are shorter.
const maxTextBytes = 255

func appendText(b []byte, s string) []byte {
	s = s[:min(len(s), maxTextBytes)]
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// appendHistogram appends the buckets from the first to the last nonzero one.
func appendHistogram(b []byte, buckets []uint64) []byte {
	first, end := 0, len(buckets)
	for first < end && buckets[first] == 0 {
		first++
	}
	for end > first && buckets[end-1] == 0 {
		end--
	}
	b = append(b, byte(first), byte(end))
	for _, n := range buckets[first:end] {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

// verifyRecord returns the record at the start of a slot, or nil if the slot is empty or its
// checksum is wrong.
func verifyRecord(slot []byte) []byte {
	if len(slot) < recordHeaderBytes {
		return nil
	}
	end := recordHeaderBytes + int(binary.LittleEndian.Uint16(slot[4:]))
	if end == recordHeaderBytes || end > len(slot) || crc32.Checksum(slot[4:end], castagnoli) != binary.LittleEndian.Uint32(slot) {
		return nil
	}
	return slot[:end]
}

// decodeStep decodes a record that verifyRecord has returned. It also fails for a record of another
// version.
func decodeStep(record []byte) (Step, error) {
	r := recordReader{rest: record[recordHeaderBytes:]}
	if r.byte() != recordVersion {
		return Step{}, errCorruptStep
	}
	s := Step{At: int64(r.uvarint())}
	for _, to := range []*uint64{&s.Watched, &s.Submitted, &s.Succeeded, &s.Dead, &s.Cancelled, &s.Busy, &s.Oldest, &s.Term} {
		*to = r.uvarint()
	}
	s.Leader = r.text()
	s.Queues = make([]Queue, r.itemCount())
	for i := range s.Queues {
		s.Queues[i] = Queue{Name: r.text(), Ended: r.uvarint(), Busy: r.uvarint()}
	}
	s.Kinds = make([]Kind, r.itemCount())
	for i := range s.Kinds {
		s.Kinds[i].Name = r.text()
		s.Kinds[i].Runs = r.histogram()
	}
	for len(r.rest) > 0 {
		i := r.uvarint()
		if i >= uint64(len(s.Queues)) {
			return Step{}, errCorruptStep
		}
		s.Queues[i].Attempts = &Attempts{Failed: r.uvarint(), Runs: r.histogram(), Waits: r.histogram()}
	}
	if r.failed {
		return Step{}, errCorruptStep
	}
	return s, nil
}

// recordReader consumes the body of a record. It sets failed once the input is too short or
// invalid.
type recordReader struct {
	rest   []byte
	failed bool
}

func (r *recordReader) take(n int) []byte {
	if n < 0 || n > len(r.rest) {
		r.failed, r.rest = true, nil
		return nil
	}
	b := r.rest[:n]
	r.rest = r.rest[n:]
	return b
}

func (r *recordReader) byte() byte {
	if b := r.take(1); b != nil {
		return b[0]
	}
	return 0
}

func (r *recordReader) uvarint() uint64 {
	n, size := binary.Uvarint(r.rest)
	if size <= 0 {
		size = -1
	}
	r.take(size)
	return n
}

func (r *recordReader) histogram() (h Histogram) {
	first, end := int(r.byte()), int(r.byte())
	if first > end || end > len(h) {
		r.take(-1)
		return h
	}
	for b := first; b < end; b++ {
		h[b] = r.uvarint()
	}
	return h
}

func (r *recordReader) text() string { return string(r.take(int(min(r.uvarint(), slotBytes)))) }

// itemCount reads the length of a list, which cannot exceed the number of remaining bytes.
func (r *recordReader) itemCount() int {
	n := r.uvarint()
	if n > uint64(len(r.rest)) {
		r.failed = true
		return 0
	}
	return int(n)
}
