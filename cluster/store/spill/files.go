package spill

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/cluster/store/datadir"
)

// Files opens the spilled data that a snapshot refers to, from the segment files in the snapshot's
// directory.
type Files struct {
	// Share creates another hard link to a segment, so that later snapshots can link it after this
	// snapshot is deleted. If Share is nil or fails, the segment can only be read.
	Share func(path string) (*datadir.Spool, error)
	Log   *slog.Logger

	dir         string
	segments    map[uint64]*segment
	openedBytes int64
}

var errInvalidPieceName = errors.New("invalid piece name")

// OpenDir opens all segments in a snapshot's directory. The directory may be deleted afterwards.
func (f *Files) OpenDir(dir string) error {
	f.dir, f.segments = dir, make(map[uint64]*segment)
	list, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range list {
		digits, ok := strings.CutPrefix(e.Name(), linkPrefix)
		number, err := strconv.ParseUint(digits, 10, 64)
		if !ok || err != nil || !e.Type().IsRegular() {
			continue
		}
		if f.segments[number], err = f.openSegment(filepath.Join(dir, e.Name())); err != nil {
			delete(f.segments, number)
			f.Close()
			return err
		}
	}
	return nil
}

// openSegment opens one of the snapshot's segments.
func (f *Files) openSegment(path string) (*segment, error) {
	file, err := f.openFile(path)
	if err != nil {
		return nil, err
	}
	info, err := os.Stat(file.Name())
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return &segment{file: file, log: f.Log, length: info.Size(), refCount: 1, sealed: true, syncedOffset: math.MaxInt64}, nil
}

func (f *Files) openFile(path string) (segmentFile, error) {
	if f.Share != nil {
		spool, err := f.Share(path)
		if err == nil {
			return spool, nil
		}
		f.Log.Warn("failed to hard-link spill file", slog.Any("err", err))
	}
	return os.Open(path)
}

// Open returns a reader for the spilled byte string that has the given name, which [Links.Name]
// produced. The reader works until it is garbage collected, even after the snapshot is deleted.
func (f *Files) Open(name []byte) (io.ReaderAt, error) {
	var extents []extent
	for len(name) > 0 || extents == nil {
		e, rest, err := f.decodeExtent(name)
		if err != nil {
			return nil, err
		}
		extents, name = append(extents, e), rest
	}
	return newPiece(extents...), nil
}

// decodeExtent decodes the first extent (file number, offset and size) of a name that Links.Name
// produced.
func (f *Files) decodeExtent(name []byte) (e extent, rest []byte, err error) {
	var numbers [3]uint64
	for i := range numbers {
		v, n := binary.Uvarint(name)
		if n <= 0 {
			return e, nil, errInvalidPieceName
		}
		numbers[i], name = v, name[n:]
	}
	s := f.segments[numbers[0]]
	if s == nil {
		return e, nil, fmt.Errorf("%s is missing", linkPath(f.dir, numbers[0]))
	}
	if offset, size := numbers[1], numbers[2]; offset > uint64(s.length) || size > uint64(s.length)-offset {
		return e, nil, fmt.Errorf("%s has %d bytes, a piece in it ends at %d", linkPath(f.dir, numbers[0]), s.length, offset+size)
	}
	f.openedBytes += int64(numbers[2])
	return extent{s, byteRange{int64(numbers[1]), int64(numbers[2])}}, name, nil
}

// Size returns the total size of the data that Open has opened, in bytes.
func (f *Files) Size() int64 { return f.openedBytes }

// Close releases the segments. Pieces that are already open stay readable.
func (f *Files) Close() {
	for _, s := range f.segments {
		s.release(0)
	}
	f.segments = nil
}
