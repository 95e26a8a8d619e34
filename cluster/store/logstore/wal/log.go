package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/chanmutex"
)

// DefaultSegmentBytes is the default size of a segment file. A batch that does not fit gets a
// larger segment of its own.
const DefaultSegmentBytes = 32 << 20

// ID distinguishes the files of one log from those of another.
type ID [16]byte

// Log is an open write-ahead log. After a write error it is unknown what is durable, so the caller
// must not write to the log again (see logstore's failStopGuard).
type Log struct {
	dir         string
	id          ID
	segmentSize int64
	spares      sparePool
	tornBytes   int64 // bytes that Open dropped

	writeMu chanmutex.Mutex // serializes writes
	disk    Disk            // nil unless a simulator observes the log
	buf     []byte
	marked  bool // the last frame is an end mark
	// sealed is used only during Open. It is set if the last frame read was a kindSeal, which ends
	// a segment and requires a next one.
	sealed bool

	mu       sync.RWMutex // guards the fields below; write-locked only for in-memory updates
	segments []*segment   // in ascending order; the last is the tail
	first    uint64       // 0 if the log is empty
	last     uint64
}

// First returns the index of the first entry, 0 when the log is empty.
func (l *Log) First() uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.first
}

// Last returns the index of the last entry, 0 when the log is empty.
func (l *Log) Last() uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.last
}

// FileBytes returns the total size of the segments and spare files.
func (l *Log) FileBytes() int64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	n := l.spares.totalBytes()
	for _, s := range l.segments {
		n += s.size
	}
	return n
}

// TornBytes returns how many bytes of an incomplete write Open dropped.
func (l *Log) TornBytes() int64 { return l.tornBytes }

// Append stores entries durably and atomically. Their indexes must be contiguous and continue the
// log, unless it is empty.
func (l *Log) Append(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	if last := l.Last(); last != 0 && logs[0].Index != last+1 {
		return fmt.Errorf("append entry %d after entry %d", logs[0].Index, last)
	}
	for i, e := range logs {
		if e.Index != logs[0].Index+uint64(i) {
			return fmt.Errorf("append entry %d in the place of entry %d", e.Index, logs[0].Index+uint64(i))
		}
	}
	size := batchSize(logs)
	tail, err := l.tailWithSpace(frameSize(size))
	if err != nil {
		return err
	}
	l.buf = appendBatch(startFrame(l.buf), logs)
	offset, err := l.writeFrame(tail, kindBatch)
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.first == 0 {
		l.first = logs[0].Index
	}
	l.last = logs[len(logs)-1].Index
	offset += frameHeaderSize + batchHeaderSize
	for _, e := range logs {
		tail.add(e.Index, offset)
		offset += entryHeaderSize + int64(len(e.Extensions)+len(e.Data))
	}
	return nil
}

// writeFrame completes the frame in l.buf, appends it to the tail and syncs it. It returns the
// frame's offset.
func (l *Log) writeFrame(tail *segment, kind uint32) (int64, error) {
	offset := tail.end
	l.buf = finishFrame(l.buf, kind, tail.salt, offset)
	if err := l.writeBuffer(tail, offset); err != nil {
		return 0, fmt.Errorf("write log: %w", err)
	}
	if err := tail.fillAhead(offset + int64(len(l.buf))); err != nil {
		return 0, fmt.Errorf("write log: %w", err)
	}
	if err := l.sync(tail.file); err != nil {
		return 0, fmt.Errorf("sync log: %w", err)
	}
	tail.end = offset + int64(len(l.buf))
	l.marked = kind == kindMark
	const maxRetainedBufBytes = 1 << 20 // do not retain the buffer of an unusually large batch
	if cap(l.buf) > maxRetainedBufBytes {
		l.buf = nil
	}
	return offset, nil
}

// tailWithSpace returns the tail, after rotating it if a frame of the given size does not fit.
func (l *Log) tailWithSpace(size int64) (*segment, error) {
	tail := l.segments[len(l.segments)-1]
	if tail.end+size+frameSize(0) <= tail.size { // leave space for the frame that ends the segment
		return tail, nil
	}
	return l.rotate(tail, size)
}

// rotate seals the tail, and returns a new tail with space for a frame of the given size.
func (l *Log) rotate(tail *segment, size int64) (*segment, error) {
	l.mu.RLock()
	h := segmentHeader{id: l.id, number: tail.number + 1, first: l.first, next: l.last + 1}
	l.mu.RUnlock()
	if h.first == 0 {
		h.next = 0
	}
	h.size = max(l.segmentSize, segmentHeaderSize+size+frameSize(0))
	path, recycled, err := l.spares.take(h.size)
	if err != nil {
		return nil, err
	}
	next, err := initSegment(l.dir, path, h, l.syncDir)
	if err != nil {
		return nil, err
	}
	if recycled {
		next.writtenUpTo = next.size
	}
	l.buf = startFrame(l.buf)
	// End the old segment only after creating the new one. Once this frame is durable, Open fails
	// if the next segment is missing.
	if _, err := l.writeFrame(tail, kindSeal); err != nil {
		return nil, errors.Join(err, next.file.Close())
	}
	l.mu.Lock()
	l.segments = append(l.segments, next)
	l.mu.Unlock()
	l.spares.prepare()
	return next, nil
}

// Get reads an entry. found is false if the index is outside the log.
func (l *Log) Get(index uint64, out *raft.Log) (found bool, err error) {
	l.mu.RLock() // also keeps the file open
	defer l.mu.RUnlock()
	if l.first == 0 || index < l.first || index > l.last {
		return false, nil
	}
	s := l.segmentFor(index)
	if s == nil {
		return true, fmt.Errorf("entry %d is in no segment: %w", index, ErrDamaged)
	}
	return true, s.readEntry(index, out)
}

// segmentFor returns the segment that holds an entry, or nil. The caller must hold mu.
func (l *Log) segmentFor(index uint64) *segment {
	for _, s := range slices.Backward(l.segments) { // most reads are of recent entries
		if len(s.offsets) > 0 && index >= s.firstLiveIndex {
			if index > s.last() {
				return nil
			}
			return s
		}
	}
	return nil
}

// readEntry reads one entry of the segment.
func (s *segment) readEntry(index uint64, out *raft.Log) error {
	offset := int64(s.offsets[index-s.firstLiveIndex])
	var b [entryHeaderSize]byte
	if _, err := s.file.ReadAt(b[:], offset); err != nil {
		return fmt.Errorf("read entry %d: %w", index, err)
	}
	n := entryLen(b[:])
	if n > s.size-offset {
		return fmt.Errorf("entry %d has %d bytes, more than its file: %w", index, n, ErrDamaged)
	}
	encoded := make([]byte, n)
	if _, err := s.file.ReadAt(encoded, offset); err != nil {
		return fmt.Errorf("read entry %d: %w", index, err)
	}
	return decodeEntry(encoded, index, out)
}

// DropBack durably deletes the entries from an index onward.
func (l *Log) DropBack(from uint64) error {
	return l.drop(kindDropBack, from)
}

// DropFront durably deletes the entries up to and including an index, and frees the segments that
// become empty.
func (l *Log) DropFront(through uint64) error {
	if err := l.drop(kindDropFront, through); err != nil {
		return err
	}
	return l.freeEmptySegments()
}

func (l *Log) drop(kind uint32, index uint64) error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	tail, err := l.tailWithSpace(frameSize(8))
	if err != nil {
		return err
	}
	l.buf = binary.LittleEndian.AppendUint64(startFrame(l.buf), index)
	if _, err := l.writeFrame(tail, kind); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.applyDrop(kind, index)
	return nil
}

// applyDrop removes deleted entries from the in-memory index. The caller must hold mu.
func (l *Log) applyDrop(kind uint32, index uint64) {
	if l.first == 0 {
		return
	}
	for _, s := range l.segments {
		if kind == kindDropBack {
			s.dropFrom(index)
		} else {
			s.dropThrough(index)
		}
	}
	if kind == kindDropBack {
		l.last = min(l.last, index-1)
	} else {
		l.first = max(l.first, index+1)
	}
	if l.first > l.last {
		l.first, l.last = 0, 0
	}
}

// freeEmptySegments releases the oldest segments that hold no live entries. It keeps the tail,
// which may hold the frame that deleted the entries of the others.
func (l *Log) freeEmptySegments() error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	l.mu.Lock()
	n := 0
	for n < len(l.segments)-1 && len(l.segments[n].offsets) == 0 {
		n++
	}
	old := l.segments[:n]
	l.segments = l.segments[n:]
	l.mu.Unlock()
	var err error
	for _, s := range old {
		err = errors.Join(err, s.file.Close())
	}
	if err = errors.Join(err, l.spares.recycle(old, l.syncDir)); err != nil {
		return fmt.Errorf("free log segment: %w", err)
	}
	return nil
}

// Cut ends the current segment and returns its number. It ensures that no data written so far
// survives in a recycled file. The new segment does not get a recycled file, and the files of all
// earlier segments are deleted instead of recycled when they are freed.
func (l *Log) Cut() (number uint64, err error) {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	tail := l.segments[len(l.segments)-1]
	l.spares.reuseOnlyAfter(tail.number)
	_, err = l.rotate(tail, 0)
	return tail.number, err
}

// ReleaseSpares deletes spare segment files in the background. If all is set, it deletes all but
// one. Otherwise it deletes at most one that has been unused for spareIdleTimeout.
func (l *Log) ReleaseSpares(all bool) { l.spares.release(all) }

// Mark appends an end mark, which records that all earlier frames were durable. Corruption of the
// last batch can then be distinguished from a torn write. Mark does nothing if the last frame is
// already an end mark.
func (l *Log) Mark() error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	if l.marked {
		return nil
	}
	tail, err := l.tailWithSpace(frameSize(0))
	if err != nil {
		return err
	}
	l.buf = startFrame(l.buf)
	_, err = l.writeFrame(tail, kindMark)
	return err
}

// Close waits for any write in progress, removes the spare files, and closes the segments.
func (l *Log) Close() error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	_ = l.spares.removeAll() // on failure, the next Open removes them
	l.mu.Lock()
	defer l.mu.Unlock()
	var errs []error
	for _, s := range l.segments {
		errs = append(errs, s.file.Close())
	}
	return errors.Join(errs...)
}
