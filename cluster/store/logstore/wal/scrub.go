package wal

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
)

// SegmentNumbers returns the numbers of the segments, oldest first.
func (l *Log) SegmentNumbers() (numbers []uint64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for _, s := range l.segments {
		numbers = append(numbers, s.number)
	}
	return numbers
}

// segmentByNumber returns a segment, or nil if it has been freed.
func (l *Log) segmentByNumber(number uint64) *segment {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if i := slices.IndexFunc(l.segments, func(s *segment) bool { return s.number == number }); i >= 0 {
		return l.segments[i]
	}
	return nil
}

// Check reads a segment back while the log is in use, and returns an error if the next Open would
// reject it. It calls onRead with the size of each frame, and stops without an error if onRead
// returns false.
func (l *Log) Check(number uint64, onRead func(bytes int) bool) error {
	s := l.segmentByNumber(number)
	if s == nil {
		return nil
	}
	l.writeMu.Lock()
	end := s.end
	l.writeMu.Unlock()
	path := filepath.Join(l.dir, segmentName(number))
	if err := checkFile(path, s.segmentHeader, end, onRead); err != nil && l.segmentByNumber(number) != nil { // ignore errors from a file that was freed and may have been reused
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

func checkFile(path string, want segmentHeader, end int64, onRead func(bytes int) bool) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if h, err := readHeader(f); err != nil || h != want || info.Size() != want.size {
		return fmt.Errorf("the header or the size of %d bytes is wrong", info.Size())
	}
	r := frameReader{file: f, offset: segmentHeaderSize, size: end, salt: want.salt}
	r.in = bufio.NewReaderSize(io.NewSectionReader(f, segmentHeaderSize, end-segmentHeaderSize), 64<<10)
	for r.offset < end {
		fr, ok, err := r.next()
		switch {
		case err != nil:
			return err
		case !ok:
			return fmt.Errorf("the frame at byte %d does not match its checksum", r.offset)
		case !onRead(int(r.offset - fr.offset)):
			return nil
		}
	}
	return nil
}

// Retire stops appending to a segment, and returns the index that DropFront must reach to free it.
// gone reports that the segment is already freed.
func (l *Log) Retire(number uint64) (through uint64, gone bool, err error) {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	s := l.segmentByNumber(number)
	if s == nil {
		return 0, true, nil
	}
	if s == l.segments[len(l.segments)-1] {
		if _, err := l.rotate(s, 0); err != nil {
			return 0, false, err
		}
	}
	l.mu.RLock()
	defer l.mu.RUnlock()
	through = l.first // delete at least one entry, because only a deletion frees files
	for _, s := range l.segments {
		if s.number <= number && len(s.offsets) > 0 {
			through = s.last()
		}
	}
	return through, false, nil
}
