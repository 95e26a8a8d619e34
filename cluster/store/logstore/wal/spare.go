package wal

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/taskraft/taskraft/cluster/store/datadir"
)

// recycledPrefix begins the names of spares that were segments. They lie beside the log's directory, where every
// version removes them at its start: the first one refuses a log with files that it does not know.
const recycledPrefix = datadir.SpoolPrefix + "log-"

// spareIdleTimeout is how long files are kept that no segment has needed.
const spareIdleTimeout = 10 * time.Minute

// sparePool are the files that the next segments are made of. Those of segments that are not needed any more
// are kept, since the log is about to grow as large again: a sync of blocks that were written before takes
// half as long, and a file system that discards what is freed holds up every sync meanwhile, for a tenth of
// a second with 256 MiB. If there is none, one is allocated beforehand.
type sparePool struct {
	dir  string
	size int64
	wg   sync.WaitGroup

	mu             sync.Mutex
	files          []spareFile // oldest first
	noReuseThrough uint64      // the files of segments up to this number are not reused
}

type spareFile struct {
	path      string
	idleSince time.Time
	recycled  bool   // it was a segment
	number    uint64 // of that segment
	header    []byte // its first bytes when it was put aside
}

// isUsable reports whether the file is still the one that was put aside. A spare lies unused
// for minutes, and an operator or a backup tool may have truncated, replaced or linked it.
// A segment of the wrong size would keep the log from opening, and a write through a link
// would damage another file.
func (f spareFile) isUsable(size int64) bool {
	info, err := os.Lstat(f.path)
	if err != nil || !info.Mode().IsRegular() || info.Size() != size || isHardLinked(info) {
		return false
	}
	file, err := os.OpenFile(f.path, os.O_RDWR, 0)
	if err != nil {
		return false
	}
	defer file.Close()
	head := make([]byte, len(f.header))
	_, err = file.ReadAt(head, 0)
	return err == nil && bytes.Equal(head, f.header)
}

// take returns the path of a file of that size, which is the caller's: a spare one, or one made now.
// written is whether its blocks were.
func (s *sparePool) take(size int64) (path string, recycled bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	path = filepath.Join(s.dir, pendingName)
	if size != s.size || len(s.files) == 0 {
		return path, false, createSpare(path, size)
	}
	f := s.files[len(s.files)-1]
	s.files = s.files[:len(s.files)-1]
	if !f.isUsable(size) || os.Rename(f.path, path) != nil {
		_ = os.Remove(f.path) // or else the next Open does
		return path, false, createSpare(path, size)
	}
	return path, f.recycled, nil
}

// prepare makes a spare in the background, if there is none. A failure is not reported: take tries
// again, where it can be told.
func (s *sparePool) prepare() {
	s.wg.Go(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if path := filepath.Join(s.dir, spareName); len(s.files) == 0 && createSpare(path, s.size) == nil {
			s.files = append(s.files, spareFile{path, time.Now(), false, 0, make([]byte, segmentHeaderSize)})
		}
	})
}

// recycle takes the files of segments that are closed, oldest first. A spare must not come back under its
// old name: with the next segment's header in it, it would be damage. So none can be taken before its new
// name is durable.
func (s *sparePool) recycle(old []*segment, syncDir func() error) error {
	var kept []spareFile
	parent := filepath.Dir(s.dir)
	for _, o := range old {
		from, to := filepath.Join(s.dir, segmentName(o.number)), filepath.Join(parent, fmt.Sprint(recycledPrefix, o.number))
		if o.size == s.size && os.Rename(from, to) == nil {
			kept = append(kept, spareFile{to, time.Now(), true, o.number, o.encode()})
		} else if err := os.Remove(from); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if len(kept) == 0 {
		return nil
	}
	if err := errors.Join(datadir.SyncDir(parent), syncDir()); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.files = append(s.files, kept...)
	s.removeUnreusable()
	return nil
}

// reuseOnlyAfter has only the files of later segments reused.
func (s *sparePool) reuseOnlyAfter(number uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.noReuseThrough = number
	s.removeUnreusable()
}

// removeUnreusable removes the files that must not be reused; with mu held.
func (s *sparePool) removeUnreusable() {
	var unreusable []spareFile
	s.files = slices.DeleteFunc(s.files, func(f spareFile) bool {
		cut := f.recycled && f.number <= s.noReuseThrough
		if cut {
			unreusable = append(unreusable, f)
		}
		return cut
	})
	s.removeInBackground(unreusable)
}

// release removes, in the background, all spares or the oldest one if it was not needed for long. One stays in
// any case. What cannot be removed goes with the next Open.
func (s *sparePool) release(all bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.files) < 2 || !all && time.Since(s.files[0].idleSince) < spareIdleTimeout {
		return
	}
	n := 1
	if all {
		n = len(s.files) - 1
	}
	s.removeInBackground(s.files[:n])
	s.files = s.files[n:]
}

// removeInBackground removes files in the background.
func (s *sparePool) removeInBackground(files []spareFile) {
	s.wg.Go(func() {
		for _, f := range files {
			_ = os.Remove(f.path)
		}
	})
}

// removeAll removes all, also those of an earlier process.
func (s *sparePool) removeAll() error {
	s.mu.Lock()
	s.files = nil // shed begins nothing from now on
	s.mu.Unlock()
	s.wg.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.files = nil // prepare may have made one
	parent := filepath.Dir(s.dir)
	files, err := os.ReadDir(parent)
	for _, f := range files {
		if strings.HasPrefix(f.Name(), recycledPrefix) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(parent, f.Name())))
		}
	}
	err = errors.Join(err, os.RemoveAll(filepath.Join(s.dir, spareName)), os.RemoveAll(filepath.Join(s.dir, pendingName)))
	if err != nil {
		return fmt.Errorf("remove spare log segment: %w", err)
	}
	return nil
}

func (s *sparePool) totalBytes() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.size * int64(len(s.files))
}

func createSpare(path string, size int64) (err error) {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("make log segment: %w", err)
	}
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("make log segment: %w", err)
	}
	err = allocate(f, size)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("make log segment: %w", errors.Join(err, os.Remove(path)))
	}
	return nil
}
