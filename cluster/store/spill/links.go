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

// linkPrefix begins the names of files in the directory of a snapshot. Their number follows.
const linkPrefix = "tasks-"

func linkPath(dir string, number uint64) string {
	return filepath.Join(dir, fmt.Sprint(linkPrefix, number))
}

// Links gives the files of pieces one more name each in the directory of a snapshot, which is then
// readable as long as it is there. Close it when the snapshot is written.
type Links struct {
	Dir   string
	Store *Store // gets the pieces of files that are hardly needed, or have no name any more

	linked      []linkedSegment // by number, from 1 on
	fileNumbers map[*segment]uint64
	namedBytes  int64
}

// linkedSegment is a file with the end of the last piece in it that was named.
type linkedSegment struct {
	*segment
	end int64
}

// Name returns by what Files.Open finds a piece: the file number, offset and size of each extent.
func (l *Links) Name(r io.ReaderAt) ([]byte, error) {
	p, ok := r.(*piece)
	if !ok {
		return nil, fmt.Errorf("name a piece: it is a %T", r)
	}
	defer runtime.KeepAlive(p)
	l.Store.Gather(p)
	// A file that has lost its name can be read, but not linked. Twice: the store's may be one, too.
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

// isUnlinked links a file, and reports whether that fails because it has no name. The store then stops filling it.
func (l *Links) isUnlinked(s *segment) bool {
	_, err := l.link(s)
	unlinked := errors.Is(err, os.ErrNotExist)
	if unlinked && s == l.Store.active {
		l.Store.Seal()
	}
	return unlinked
}

// link returns the number of a file, which gets its name in the directory if it has none yet.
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
	l.fileNumbers[s], l.linked = number, append(l.linked, linkedSegment{segment: s})
	return number, nil
}

// Size returns how many bytes the named pieces have.
func (l *Links) Size() int64 { return l.namedBytes }

// Sync makes the named pieces durable, and the names of their files. After ErrLost it fails for ever.
func (l *Links) Sync() error {
	for _, f := range l.linked {
		if err := f.sync(f.end); err != nil {
			return fmt.Errorf("sync %s: %w", f.file.Name(), err)
		}
	}
	return datadir.SyncDir(l.Dir)
}

// Close lets go of the files.
func (l *Links) Close() {
	for _, f := range l.linked {
		f.release(0)
	}
	l.linked, l.fileNumbers = nil, nil
}
