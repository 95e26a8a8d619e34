package wal

import (
	"bufio"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/chanmutex"
	"github.com/taskraft/taskraft/cluster/store/datadir"
)

// Create atomically creates the directory of an empty log, and returns the log's ID.
func Create(dir string, size int64) (ID, error) {
	id := ID(make([]byte, len(ID{})))
	if _, err := rand.Read(id[:]); err != nil {
		return id, fmt.Errorf("create log: %w", err)
	}
	tmpDir := dir + ".tmp"
	if err := os.RemoveAll(tmpDir); err != nil {
		return id, fmt.Errorf("create log: %w", err)
	}
	if err := os.Mkdir(tmpDir, 0o700); err != nil {
		return id, fmt.Errorf("create log: %w", err)
	}
	spare := filepath.Join(tmpDir, pendingSegmentName)
	if err := createSpare(spare, size); err != nil {
		return id, err
	}
	s, err := initSegment(tmpDir, spare, segmentHeader{id: id, number: 1, size: size}, func() error { return datadir.SyncDir(tmpDir) })
	if err != nil {
		return id, err
	}
	if err := s.file.Close(); err != nil {
		return id, fmt.Errorf("create log: %w", err)
	}
	if err := os.Rename(tmpDir, dir); err != nil {
		return id, fmt.Errorf("create log: %w", err)
	}
	return id, datadir.SyncDir(filepath.Dir(dir))
}

// Identify returns the id of the log in a directory.
func Identify(dir string) (ID, error) {
	numbers, err := listSegments(dir)
	if err != nil {
		return ID{}, err
	}
	f, err := os.Open(filepath.Join(dir, segmentName(numbers[0])))
	if err != nil {
		return ID{}, fmt.Errorf("open log segment: %w", err)
	}
	defer f.Close()
	h, err := readHeader(f)
	if err != nil {
		return ID{}, fmt.Errorf("%s: %w", segmentName(numbers[0]), err)
	}
	return h.id, nil
}

// listSegments returns the segment numbers in ascending order, and fails if they have a gap. It
// ignores all other directory entries.
func listSegments(dir string) ([]uint64, error) {
	files, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("list log segments: %w", err)
	}
	var numbers []uint64
	for _, f := range files {
		if number, ok := parseName(f.Name()); ok && f.Type().IsRegular() {
			numbers = append(numbers, number)
		}
	}
	slices.Sort(numbers)
	if len(numbers) == 0 {
		return nil, fmt.Errorf("no log segment in %s: %w", dir, ErrDamaged)
	}
	for i, n := range numbers {
		if n != numbers[0]+uint64(i) {
			return nil, fmt.Errorf("log segment %s is missing: %w", segmentName(numbers[0]+uint64(i)), ErrDamaged)
		}
	}
	return numbers, nil
}

// Open reads and verifies the whole log. It calls check for every entry in the files, including
// deleted ones, in the order in which they were written. The entry is valid only during the call.
// size is the size of new segments, which is DefaultSegmentBytes outside tests.
//
// Everything that Open returns is durable, including a batch that the previous process wrote but
// did not sync.
func Open(dir string, size int64, check func(*raft.Log) error) (*Log, error) {
	return openWithDisk(nil, dir, size, check)
}

// openWithDisk is like Open, with a Disk that observes the log from the start.
func openWithDisk(disk Disk, dir string, size int64, check func(*raft.Log) error) (_ *Log, err error) {
	numbers, err := listSegments(dir)
	if err != nil {
		return nil, err
	}
	l := &Log{dir: dir, segmentSize: size, spares: sparePool{dir: dir, size: size}, writeMu: chanmutex.New(), disk: disk}
	defer func() {
		if err != nil {
			for _, s := range l.segments {
				err = errors.Join(err, s.file.Close())
			}
		}
	}()
	for _, n := range numbers {
		if err := l.loadSegment(n, check); err != nil {
			return nil, fmt.Errorf("%s: %w", segmentName(n), err)
		}
	}
	if l.sealed {
		return nil, fmt.Errorf("log segment %s is missing: %w", segmentName(numbers[len(numbers)-1]+1), ErrDamaged)
	}
	if err := l.checkComplete(); err != nil {
		return nil, err
	}
	if err := errors.Join(l.spares.removeAll(), moveConflictingDirs(dir)); err != nil {
		return nil, err
	}
	if err := l.syncLoaded(); err != nil { // sync before freeing files based on what was read
		return nil, fmt.Errorf("sync log after reading it: %w", err)
	}
	return l, l.freeEmptySegments()
}

// syncLoaded makes everything that Open has read durable. A process that is killed between
// a write and its sync leaves the frame in the page cache only. Raft would acknowledge that
// entry without writing it again, and a power cut would then lose it (S18).
//
// Every segment is synced, because the directory may be a fresh copy. The last frame of the
// two newest segments is written again first: after a failed sync Linux marks the pages as
// clean, so a second sync alone would skip them.
func (l *Log) syncLoaded() error {
	// Sync the directory first. The frame that ends a segment must not become durable before the
	// next segment's name, or Open would report that segment as missing.
	if err := l.syncDir(); err != nil {
		return err
	}
	for i, s := range l.segments {
		if s.lastFrameAt != 0 && i >= len(l.segments)-2 {
			if err := l.rewriteLastFrame(s); err != nil {
				return err
			}
		}
		if err := l.sync(s.file); err != nil {
			return err
		}
	}
	return nil
}

// rewriteLastFrame writes the last frame of a segment again, unchanged.
func (l *Log) rewriteLastFrame(s *segment) error {
	b := make([]byte, s.end-s.lastFrameAt)
	if _, err := s.file.ReadAt(b, s.lastFrameAt); err != nil {
		return err
	}
	if l.disk != nil {
		if err := l.disk.Writing(s.file, b, s.lastFrameAt); err != nil {
			return err
		}
	}
	_, err := s.file.WriteAt(b, s.lastFrameAt)
	return err
}

// moveConflictingDirs moves away directories that are named like segments, because a new segment
// cannot be renamed over a directory. It can replace any other kind of file.
func moveConflictingDirs(dir string) error {
	files, err := os.ReadDir(dir)
	for _, f := range files {
		if _, ok := parseName(f.Name()); ok && f.IsDir() {
			aside, moveErr := os.MkdirTemp(dir, "aside-*")
			if moveErr == nil {
				moveErr = os.Rename(filepath.Join(dir, f.Name()), filepath.Join(aside, f.Name()))
			}
			err = errors.Join(err, moveErr)
		}
	}
	if err != nil {
		return fmt.Errorf("move directory that is named like a log segment: %w", err)
	}
	return nil
}

// checkComplete returns an error unless every entry of the log is in a segment.
func (l *Log) checkComplete() error {
	next := l.first
	for _, s := range l.segments {
		if len(s.offsets) == 0 {
			continue
		}
		if s.firstLiveIndex != next {
			return fmt.Errorf("entries %d to %d are missing: %w", next, s.firstLiveIndex-1, ErrDamaged)
		}
		next = s.last() + 1
	}
	if l.first != 0 && next != l.last+1 {
		return fmt.Errorf("entries %d to %d are missing: %w", next, l.last, ErrDamaged)
	}
	return nil
}

// loadSegment reads a segment and replays its frames.
func (l *Log) loadSegment(number uint64, check func(*raft.Log) error) error {
	f, err := os.OpenFile(filepath.Join(l.dir, segmentName(number)), os.O_RDWR, 0)
	if err != nil {
		return fmt.Errorf("open: %w", err)
	}
	s := &segment{file: f, end: segmentHeaderSize}
	l.segments = append(l.segments, s)
	info, err := f.Stat()
	if err != nil {
		return fmt.Errorf("open: %w", err)
	}
	if s.segmentHeader, err = readHeader(f); err != nil {
		return err
	}
	if info.Size() != s.size {
		return fmt.Errorf("%d bytes instead of %d: %w", info.Size(), s.size, ErrDamaged)
	}
	if err := l.checkHeader(s, number); err != nil {
		return err
	}
	s.firstLiveIndex, l.sealed = s.next, false
	r := frameReader{file: f, offset: segmentHeaderSize, size: s.size, salt: s.salt}
	r.in = bufio.NewReaderSize(io.NewSectionReader(f, segmentHeaderSize, s.size-segmentHeaderSize), int(min(s.size, 1<<20)))
	for {
		fr, ok, err := r.next()
		if err != nil {
			return err
		}
		if !ok {
			break
		}
		if err := l.replayFrame(s, fr, check); err != nil {
			return fmt.Errorf("frame at byte %d: %w", fr.offset, err)
		}
		s.lastFrameAt, s.end = fr.offset, r.offset
	}
	return l.checkSegmentEnd(s)
}

// checkHeader checks that a segment's header continues the segments loaded so far. The first
// segment's header initializes the log's ID and range.
func (l *Log) checkHeader(s *segment, number uint64) error {
	if s.number != number {
		return fmt.Errorf("its header names segment %s: %w", segmentName(s.number), ErrDamaged)
	}
	if len(l.segments) == 1 {
		l.id, l.first = s.id, s.first
		if s.first != 0 {
			l.last = s.next - 1
		}
		return nil
	}
	next := l.last + 1
	if l.first == 0 {
		next = 0
	}
	if s.id != l.id || s.first != l.first || s.next != next {
		return fmt.Errorf("it does not follow the segment before (entries %d to %d, its header says %d and %d): %w",
			l.first, l.last, s.first, s.next, ErrDamaged)
	}
	return nil
}

// replayFrame applies a frame to the log's in-memory state.
func (l *Log) replayFrame(s *segment, fr frame, check func(*raft.Log) error) error {
	if l.sealed {
		return fmt.Errorf("it follows the segment's end: %w", ErrDamaged)
	}
	l.marked, l.sealed = fr.kind == kindMark, fr.kind == kindSeal
	switch fr.kind {
	case kindBatch:
		return walkBatch(fr.payload, func(e *raft.Log, offset int) error {
			if e.Index == 0 || (l.first != 0 && e.Index != l.last+1) {
				return fmt.Errorf("entry %d after entry %d: %w", e.Index, l.last, ErrDamaged)
			}
			if err := check(e); err != nil {
				return err
			}
			if l.first == 0 {
				l.first = e.Index
			}
			l.last = e.Index
			s.add(e.Index, fr.offset+frameHeaderSize+int64(offset))
			return nil
		})
	case kindDropBack, kindDropFront:
		if len(fr.payload) != 8 {
			return fmt.Errorf("deletion of %d bytes: %w", len(fr.payload), ErrDamaged)
		}
		l.applyDrop(fr.kind, binary.LittleEndian.Uint64(fr.payload))
	}
	return nil
}

// checkSegmentEnd examines the bytes after a segment's last valid frame. They are unused, a torn
// write, or corruption if a valid frame follows. If a segment other than the last has lost frames
// at its end, the next segment's header reveals that.
func (l *Log) checkSegmentEnd(s *segment) error {
	sc := tailScanner{file: s.file, start: s.end, size: s.size, salt: s.salt}
	validAt, tornEnd, err := sc.run()
	switch {
	case err != nil:
		return err
	case validAt != 0:
		return fmt.Errorf("the frame at byte %d is invalid, but a later one at byte %d is valid: %w", s.end, validAt, ErrDamaged)
	case tornEnd != 0:
		l.tornBytes = tornEnd - s.end
	}
	return nil
}
