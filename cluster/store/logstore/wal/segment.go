package wal

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// segmentHeaderSize is the size of a segment's header.
const segmentHeaderSize = 64

var magic = [8]byte{'t', 'k', 'r', 'w', 'a', 'l', '0', '1'}

// segmentHeader is a segment's header.
type segmentHeader struct {
	id     ID
	number uint64
	// first is the index of the log's first entry when this segment was created, or 0 if the log
	// was empty.
	first uint64
	// next is the index that followed the log's last entry when this segment was created. It is 0
	// if the log was empty, so that any index may follow.
	next uint64
	size int64 // the file's size
	salt uint32
}

func (h *segmentHeader) encode() []byte {
	b := make([]byte, segmentHeaderSize)
	copy(b, magic[:])
	copy(b[8:], h.id[:])
	binary.LittleEndian.PutUint64(b[24:], h.number)
	binary.LittleEndian.PutUint64(b[32:], h.first)
	binary.LittleEndian.PutUint64(b[40:], h.next)
	binary.LittleEndian.PutUint64(b[48:], uint64(h.size))
	binary.LittleEndian.PutUint32(b[56:], h.salt)
	binary.LittleEndian.PutUint32(b[60:], crc32.Checksum(b[:60], castagnoli))
	return b
}

func readHeader(f io.ReaderAt) (h segmentHeader, err error) {
	b := make([]byte, segmentHeaderSize)
	if _, err := f.ReadAt(b, 0); err != nil {
		if errors.Is(err, io.EOF) {
			return h, fmt.Errorf("truncated: no header: %w", ErrDamaged)
		}
		return h, fmt.Errorf("read header: %w", err)
	}
	if !bytes.Equal(b[:8], magic[:]) {
		return h, fmt.Errorf("not a log segment: %w", ErrDamaged)
	}
	stored := binary.LittleEndian.Uint32(b[60:])
	computed := crc32.Checksum(b[:60], castagnoli)
	if stored != computed {
		return h, fmt.Errorf("header checksum mismatch (stored %08x, computed %08x): %w", stored, computed, ErrDamaged)
	}
	copy(h.id[:], b[8:])
	h.number = binary.LittleEndian.Uint64(b[24:])
	h.first = binary.LittleEndian.Uint64(b[32:])
	h.next = binary.LittleEndian.Uint64(b[40:])
	h.size = int64(binary.LittleEndian.Uint64(b[48:]))
	h.salt = binary.LittleEndian.Uint32(b[56:])
	return h, nil
}

// segment is one file of the log. Log.mu guards its offsets.
type segment struct {
	segmentHeader
	file        *os.File
	end         int64 // the offset for the next frame
	lastFrameAt int64 // offset of the last frame that Open read; 0 if it read none
	writtenUpTo int64 // all blocks before this offset are known to have been written
	// skipFillUntil suspends zero filling up to an offset shortly after a large frame, because the
	// next large frame would overwrite the zeros immediately.
	skipFillUntil int64

	firstLiveIndex uint64   // index of the segment's first live entry
	offsets        []uint32 // file offsets of the live entries
}

// last returns the index of the last entry, or firstLiveIndex-1 if there is none.
func (s *segment) last() uint64 { return s.firstLiveIndex + uint64(len(s.offsets)) - 1 }

func (s *segment) add(index uint64, offset int64) {
	if len(s.offsets) == 0 {
		s.firstLiveIndex = index
	}
	s.offsets = append(s.offsets, uint32(offset))
}

// dropFrom removes the entries from index onward from the segment's offsets.
func (s *segment) dropFrom(index uint64) {
	switch {
	case len(s.offsets) == 0:
	case index <= s.firstLiveIndex:
		s.offsets = s.offsets[:0]
	case index <= s.last():
		s.offsets = s.offsets[:index-s.firstLiveIndex]
	}
}

// dropThrough removes the entries up to and including index from the segment's offsets.
func (s *segment) dropThrough(index uint64) {
	switch {
	case len(s.offsets) == 0 || index < s.firstLiveIndex:
	case index >= s.last():
		s.firstLiveIndex, s.offsets = index+1, nil
	default:
		s.offsets = s.offsets[index-s.firstLiveIndex+1:]
		s.firstLiveIndex = index + 1
	}
}

// zeros is the padding that is written after a frame.
var zeros = make([]byte, 256<<10)

// fillAhead writes zeros ahead of the frames, into the part of the file that has never been
// written. end is the offset at which the frame just written ends.
//
// The first write to a preallocated block changes the file's metadata, so the next sync waits for
// the file system's journal, sometimes for hundreds of milliseconds. Filling ahead makes one sync
// pay that cost for hundreds of later syncs. It is done only after small frames, because large
// frames would gain nothing. Filling the whole file up front costs more than it saves.
func (s *segment) fillAhead(end int64) error {
	if large := int64(len(zeros)) / 4; end-s.end >= large {
		s.skipFillUntil = end + large
	}
	if end <= s.writtenUpTo {
		return nil
	}
	until := end
	if end > s.skipFillUntil {
		until = min(end+int64(len(zeros)), s.size)
	}
	if _, err := s.file.WriteAt(zeros[:until-end], end); err != nil {
		return err
	}
	s.writtenUpTo = until
	return nil
}

const (
	segmentSuffix      = ".wal"
	spareName          = "spare"
	pendingSegmentName = "begun" // a new segment's file, until its header is durable
)

func segmentName(number uint64) string { return fmt.Sprintf("%016x%s", number, segmentSuffix) }

// parseName returns the number in a segment's file name.
func parseName(name string) (uint64, bool) {
	hex, ok := strings.CutSuffix(name, segmentSuffix)
	if !ok || len(hex) != 16 {
		return 0, false
	}
	number, err := strconv.ParseUint(hex, 16, 64)
	return number, err == nil
}

// initSegment turns a spare file into a segment with the given header. The header is durable before
// the file gets its segment name, which syncDir then makes durable.
func initSegment(dir, spare string, h segmentHeader, syncDir func() error) (*segment, error) {
	if err := binary.Read(rand.Reader, binary.LittleEndian, &h.salt); err != nil {
		return nil, fmt.Errorf("begin segment: %w", err)
	}
	f, err := os.OpenFile(spare, os.O_RDWR, 0)
	if err != nil {
		return nil, fmt.Errorf("begin segment: %w", err)
	}
	_, err = f.WriteAt(h.encode(), 0)
	if err == nil {
		err = datasync(f)
	}
	if err == nil {
		err = os.Rename(spare, filepath.Join(dir, segmentName(h.number)))
	}
	if err == nil {
		err = syncDir()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("begin segment: %w", err), f.Close())
	}
	return &segment{segmentHeader: h, file: f, end: segmentHeaderSize}, nil
}
