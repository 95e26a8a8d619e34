package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/chanmutex"
)

// DefaultSegmentBytes is the size of a segment file in bytes. A batch that does not
// fit gets a larger one of its own.
const DefaultSegmentBytes = 32 << 20

// ID tells one log's files from another's.
type ID [16]byte

// Log is an open log. After an error of a method that writes, nothing is known of
// what is durable: the log must not be written to any more (see logstore's guard).
type Log struct {
	dir         string
	id          ID
	segmentSize int64
	spares      sparePool
	tornBytes   int64 // bytes that Open dropped

	writeMu chanmutex.Mutex // one write at a time
	disk    Disk            // nil: not watched
	buf     []byte
	marked  bool // nothing was written since the last mark
	sealed  bool // Open: the last frame said that another segment follows

	mu       sync.RWMutex // guards the rest; held for writing only while memory changes
	segments []*segment   // by number; the last one is the tail
	first    uint64       // 0: empty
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

// FileBytes returns the size of all files in bytes.
func (l *Log) FileBytes() int64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	n := l.spares.totalBytes()
	for _, s := range l.segments {
		n += s.size
	}
	return n
}

// TornBytes returns how many bytes of an unfinished write Open dropped.
func (l *Log) TornBytes() int64 { return l.tornBytes }

// Append makes entries durable, all or none. Their indexes must be contiguous and
// continue the log, unless it is empty.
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

// writeFrame finishes the frame in buf, writes it at the tail's end and makes it
// durable. It returns where it stands.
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
	const maxRetainedBufBytes = 1 << 20 // an unusually large batch does not stay in memory
	if cap(l.buf) > maxRetainedBufBytes {
		l.buf = nil
	}
	return offset, nil
}

// tailWithSpace returns the tail with room for a frame of that size: a new one if needed.
func (l *Log) tailWithSpace(size int64) (*segment, error) {
	tail := l.segments[len(l.segments)-1]
	if tail.end+size+frameSize(0) <= tail.size { // a seal fits behind it
		return tail, nil
	}
	return l.rotate(tail, size)
}

// rotate seals the tail and returns a new one, with room for a frame of that size.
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
	if _, err := l.writeFrame(tail, kindSeal); err != nil { // from now on, without the next one the log is not whole
		return nil, errors.Join(err, next.file.Close())
	}
	l.mu.Lock()
	l.segments = append(l.segments, next)
	l.mu.Unlock()
	l.spares.prepare()
	return next, nil
}

// Get reads an entry; found is false outside the log.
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

// segmentFor returns the segment that holds an entry. Called with mu held.
func (l *Log) segmentFor(index uint64) *segment {
	for i := len(l.segments) - 1; i >= 0; i-- { // mostly new ones are read
		if s := l.segments[i]; len(s.offsets) > 0 && index >= s.base {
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
	offset := int64(s.offsets[index-s.base])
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

// DropBack deletes the entries from index on, durably.
func (l *Log) DropBack(from uint64) error {
	return l.drop(kindDropBack, from)
}

// DropFront deletes the entries up to index, durably, and frees the files that
// hold nothing else.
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

// applyDrop takes deleted entries out of the index. Called with mu held.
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

// freeEmptySegments lets go of the oldest files while they hold nothing. The tail stays: it may
// hold what deletes entries of the others.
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

// Cut begins a segment in a file that never was one, and returns the number of the segment before it. The files up
// to that one are removed when they are freed, instead of being reused with their old contents.
func (l *Log) Cut() (number uint64, err error) {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	tail := l.segments[len(l.segments)-1]
	l.spares.reuseOnlyAfter(tail.number)
	_, err = l.rotate(tail, 0)
	return tail.number, err
}

// ReleaseSpares gives back the space of files that are kept for later segments: all but one, or else one that was
// not needed for some minutes. It does not wait for that.
func (l *Log) ReleaseSpares(all bool) { l.spares.release(all) }

// Mark makes it durable that everything before was durable: from here on damage
// to the last batch is told from a torn write. It does nothing if the last frame
// is a mark.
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

// Close closes the files. It waits for a write.
func (l *Log) Close() error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	_ = l.spares.removeAll() // or else the next Open does
	l.mu.Lock()
	defer l.mu.Unlock()
	var errs []error
	for _, s := range l.segments {
		errs = append(errs, s.file.Close())
	}
	return errors.Join(errs...)
}
