package spill

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"

	"github.com/taskraft/taskraft/cluster/store/datadir"
)

// linkPrefix starts the name of each segment in a snapshot's directory. The segment's number
// follows it.
const linkPrefix = "tasks-"

func linkPath(dir string, number uint64) string {
	return filepath.Join(dir, fmt.Sprint(linkPrefix, number))
}

// Links hard-links segment files into a snapshot's directory, so that the spilled data that the
// snapshot refers to stays readable while the snapshot exists. Call Close after writing the
// snapshot.
type Links struct {
	Dir string
	// Store receives the data that is copied out of segments that are mostly unused, or whose files
	// were deleted.
	Store *Store

	linked      []linkedSegment // indexed by file number minus one
	fileNumbers map[*segment]uint64
	namedBytes  int64
}

// linkedSegment is a segment that the snapshot refers to. end is the offset at which the last data
// that the snapshot uses ends, and Sync flushes the segment up to there.
type linkedSegment struct {
	*segment
	end int64
}

// Name adds a spilled byte string to the snapshot, by hard-linking the segment files that hold it.
// r must come from this package. Name returns the name that [Files.Open] accepts, which encodes the
// file number, offset and size of each of the string's byte ranges.
func (l *Links) Name(r io.ReaderAt) ([]byte, error) {
	p, ok := r.(*piece)
	if !ok {
		return nil, fmt.Errorf("name a piece: it is a %T", r)
	}
	defer runtime.KeepAlive(p)
	l.Store.Gather(p)
	// If a segment's file was deleted, it can still be read but not hard-linked, so copy its data
	// to the active segment. The second round is needed if the active segment's file was deleted
	// too.
	for range 2 {
		p.relocate(l.Store, l.isUnlinked)
	}
	var name []byte
	for _, e := range p.extents {
		number, err := l.link(e.segment)
		if err != nil {
			return nil, fmt.Errorf("name a piece: %w", err)
		}
		f := &l.linked[number-1]
		f.end = max(f.end, e.end())
		l.namedBytes += e.size
		for _, n := range [...]uint64{number, uint64(e.offset), uint64(e.size)} {
			name = binary.AppendUvarint(name, n)
		}
	}
	return name, nil
}

// isUnlinked reports whether a segment's file was deleted from its directory. It finds out by
// hard-linking the file into the snapshot. If the active segment's file was deleted, it also makes
// the Store start a new segment.
func (l *Links) isUnlinked(s *segment) bool {
	_, err := l.link(s)
	unlinked := errors.Is(err, os.ErrNotExist)
	if unlinked && s == l.Store.active {
		l.Store.Seal()
	}
	return unlinked
}

// link hard-links a segment on first use, and returns its file number.
func (l *Links) link(s *segment) (uint64, error) {
	if number, known := l.fileNumbers[s]; known {
		return number, nil
	}
	number := uint64(len(l.linked) + 1)
	if err := os.Link(s.file.Name(), linkPath(l.Dir, number)); err != nil {
		return 0, err
	}
	if l.fileNumbers == nil {
		l.fileNumbers = make(map[*segment]uint64)
	}
	s.acquire()
	l.fileNumbers[s] = number
	l.linked = append(l.linked, linkedSegment{segment: s})
	return number, nil
}

// Size returns the total size of the data passed to Name, in bytes.
func (l *Links) Size() int64 { return l.namedBytes }

// Sync makes the data passed to Name and the snapshot's directory durable. Once it has returned
// [ErrLost], it always fails.
func (l *Links) Sync() error {
	for _, f := range l.linked {
		if err := f.sync(f.end); err != nil {
			return fmt.Errorf("sync %s: %w", f.file.Name(), err)
		}
	}
	return datadir.SyncDir(l.Dir)
}

// Close releases the segments.
func (l *Links) Close() {
	for _, f := range l.linked {
		f.release(0)
	}
	l.linked, l.fileNumbers = nil, nil
}
