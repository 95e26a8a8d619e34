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

// recycledPrefix starts the names of freed segment files that are kept for reuse. They are stored
// next to the log's directory, because the first version of Taskraft rejects unknown files inside
// it. Every version removes files with datadir.SpoolPrefix from there at startup.
const recycledPrefix = datadir.SpoolPrefix + "log-"

// spareIdleTimeout is how long an unused file is kept ready for a future segment.
const spareIdleTimeout = 10 * time.Minute

// sparePool holds the files from which the next segments are made. Freed segments are recycled,
// because the log will soon grow to the same size again. Syncing previously written blocks takes
// half as long, and a file system that discards freed blocks delays every sync while it does so, by
// a tenth of a second for 256 MiB. If there is no recycled file, the pool preallocates one.
type sparePool struct {
	dir  string
	size int64
	wg   sync.WaitGroup

	mu             sync.Mutex
	files          []spareFile // oldest first
	noReuseThrough uint64      // files of segments up to this number are not reused
}

type spareFile struct {
	path      string
	idleSince time.Time
	recycled  bool   // the file held a segment before, instead of being newly allocated
	number    uint64 // if recycled, the number of the segment that the file held
	header    []byte // the file's first bytes when it entered the pool
}

// isUsable reports whether the file is unchanged since it entered the pool. A spare lies unused for
// minutes, and an operator or a backup tool may have truncated, replaced or linked it. A segment of
// the wrong size would keep the log from opening, and a write through a link would corrupt another
// file.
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

// take returns the path of a file of the given size, which the caller then owns. It uses a spare if
// possible, and otherwise creates a file. recycled reports that the file was a segment, so that its
// blocks have been written before.
func (s *sparePool) take(size int64) (path string, recycled bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	path = filepath.Join(s.dir, pendingSegmentName)
	if size != s.size || len(s.files) == 0 {
		return path, false, createSpare(path, size)
	}
	f := s.files[len(s.files)-1]
	s.files = s.files[:len(s.files)-1]
	if !f.isUsable(size) || os.Rename(f.path, path) != nil {
		_ = os.Remove(f.path) // on failure, the next Open removes it
		return path, false, createSpare(path, size)
	}
	return path, f.recycled, nil
}

// prepare creates a spare in the background if the pool is empty. It ignores errors, because take
// tries again and can report them.
func (s *sparePool) prepare() {
	s.wg.Go(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if path := filepath.Join(s.dir, spareName); len(s.files) == 0 && createSpare(path, s.size) == nil {
			s.files = append(s.files, spareFile{path, time.Now(), false, 0, make([]byte, segmentHeaderSize)})
		}
	})
}

// recycle adds the files of closed segments to the pool, oldest first, and deletes those that it
// cannot reuse. A file enters the pool only once its new name is durable. Otherwise a crash could
// restore its old name after it has received a new segment's header, which would look like
// corruption.
func (s *sparePool) recycle(old []*segment, syncDir func() error) error {
	var kept []spareFile
	parent := filepath.Dir(s.dir)
	for _, o := range old {
		from := filepath.Join(s.dir, segmentName(o.number))
		to := filepath.Join(parent, fmt.Sprint(recycledPrefix, o.number))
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

// reuseOnlyAfter prevents the reuse of the files of all segments up to number.
func (s *sparePool) reuseOnlyAfter(number uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.noReuseThrough = number
	s.removeUnreusable()
}

// removeUnreusable removes the files that must not be reused. The caller must hold mu.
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

// release deletes spares in the background, but always keeps one. If all is not set, it deletes
// only the oldest, and only after spareIdleTimeout. The next Open removes any file that could not
// be deleted.
func (s *sparePool) release(all bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.files) < 2 || (!all && time.Since(s.files[0].idleSince) < spareIdleTimeout) {
		return
	}
	n := 1
	if all {
		n = len(s.files) - 1
	}
	s.removeInBackground(s.files[:n])
	s.files = s.files[n:]
}

func (s *sparePool) removeInBackground(files []spareFile) {
	s.wg.Go(func() {
		for _, f := range files {
			_ = os.Remove(f.path)
		}
	})
}

// removeAll deletes all spares, including those of an earlier process.
func (s *sparePool) removeAll() error {
	s.mu.Lock()
	s.files = nil // keeps release from starting more deletions
	s.mu.Unlock()
	s.wg.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.files = nil // a background call of prepare may have added a file during the wait
	parent := filepath.Dir(s.dir)
	files, err := os.ReadDir(parent)
	for _, f := range files {
		if strings.HasPrefix(f.Name(), recycledPrefix) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(parent, f.Name())))
		}
	}
	err = errors.Join(err, os.RemoveAll(filepath.Join(s.dir, spareName)), os.RemoveAll(filepath.Join(s.dir, pendingSegmentName)))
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
