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

// keptName begins the names of spares that were segments. They lie beside the log's directory, where every
// version removes them at its start: the first one refuses a log with files that it does not know.
const keptName = datadir.SpoolPrefix + "log-"

// spareFor is how long files are kept that no segment has needed.
const spareFor = 10 * time.Minute

// spares are the files that the next segments are made of. Those of segments that are not needed any more
// are kept, since the log is about to grow as large again: a sync of blocks that were written before takes
// half as long, and a file system that discards what is freed holds up every sync meanwhile, for a tenth of
// a second with 256 MiB. If there is none, one is allocated beforehand.
type spares struct {
	dir  string
	size int64
	wg   sync.WaitGroup

	mu    sync.Mutex
	files []spareFile // oldest first
	cut   uint64      // the files of segments up to this number are not reused
}

type spareFile struct {
	path    string
	since   time.Time
	written bool   // it was a segment
	number  uint64 // of that segment
	head    []byte // its first bytes when it was put aside
}

// usable reports whether the file is still the one that was put aside. A spare lies unused
// for minutes, and an operator or a backup tool may have truncated, replaced or linked it.
// A segment of the wrong size would keep the log from opening, and a write through a link
// would damage another file.
func (f spareFile) usable(size int64) bool {
	info, err := os.Lstat(f.path)
	if err != nil || !info.Mode().IsRegular() || info.Size() != size || hardLinked(info) {
		return false
	}
	file, err := os.OpenFile(f.path, os.O_RDWR, 0)
	if err != nil {
		return false
	}
	defer file.Close()
	head := make([]byte, len(f.head))
	_, err = file.ReadAt(head, 0)
	return err == nil && bytes.Equal(head, f.head)
}

// take returns the path of a file of that size, which is the caller's: a spare one, or one made now.
// written is whether its blocks were.
func (s *spares) take(size int64) (path string, written bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	path = filepath.Join(s.dir, begunName)
	if size != s.size || len(s.files) == 0 {
		return path, false, makeSpare(path, size)
	}
	f := s.files[len(s.files)-1]
	s.files = s.files[:len(s.files)-1]
	if !f.usable(size) || os.Rename(f.path, path) != nil {
		_ = os.Remove(f.path) // or else the next Open does
		return path, false, makeSpare(path, size)
	}
	return path, f.written, nil
}

// prepare makes a spare in the background, if there is none. A failure is not reported: take tries
// again, where it can be told.
func (s *spares) prepare() {
	s.wg.Go(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if path := filepath.Join(s.dir, spareName); len(s.files) == 0 && makeSpare(path, s.size) == nil {
			s.files = append(s.files, spareFile{path, time.Now(), false, 0, make([]byte, segmentHead)})
		}
	})
}

// put takes the files of segments that are closed, oldest first. A spare must not come back under its
// old name: with the next segment's header in it, it would be damage. So none can be taken before its new
// name is durable.
func (s *spares) put(old []*segment, syncNames func() error) error {
	var kept []spareFile
	beside := filepath.Dir(s.dir)
	for _, o := range old {
		from, to := filepath.Join(s.dir, segmentName(o.number)), filepath.Join(beside, fmt.Sprint(keptName, o.number))
		if o.size == s.size && os.Rename(from, to) == nil {
			kept = append(kept, spareFile{to, time.Now(), true, o.number, o.encode()})
		} else if err := os.Remove(from); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if len(kept) == 0 {
		return nil
	}
	if err := errors.Join(datadir.SyncDir(beside), syncNames()); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.files = append(s.files, kept...)
	s.removeCut()
	return nil
}

// reuseAfter has only the files of later segments reused.
func (s *spares) reuseAfter(number uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cut = number
	s.removeCut()
}

// removeCut removes the files that must not be reused; with mu held.
func (s *spares) removeCut() {
	var gone []spareFile
	s.files = slices.DeleteFunc(s.files, func(f spareFile) bool {
		cut := f.written && f.number <= s.cut
		if cut {
			gone = append(gone, f)
		}
		return cut
	})
	s.discard(gone)
}

// shed removes, in the background, all spares or the oldest one if it was not needed for long. One stays in
// any case. What cannot be removed goes with the next Open.
func (s *spares) shed(all bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.files) < 2 || !all && time.Since(s.files[0].since) < spareFor {
		return
	}
	n := 1
	if all {
		n = len(s.files) - 1
	}
	s.discard(s.files[:n])
	s.files = s.files[n:]
}

// discard removes files in the background.
func (s *spares) discard(gone []spareFile) {
	s.wg.Go(func() {
		for _, f := range gone {
			_ = os.Remove(f.path)
		}
	})
}

// remove removes all, also those of an earlier process.
func (s *spares) remove() error {
	s.mu.Lock()
	s.files = nil // shed begins nothing from now on
	s.mu.Unlock()
	s.wg.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.files = nil // prepare may have made one
	beside := filepath.Dir(s.dir)
	files, err := os.ReadDir(beside)
	for _, f := range files {
		if strings.HasPrefix(f.Name(), keptName) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(beside, f.Name())))
		}
	}
	err = errors.Join(err, os.RemoveAll(filepath.Join(s.dir, spareName)), os.RemoveAll(filepath.Join(s.dir, begunName)))
	if err != nil {
		return fmt.Errorf("remove spare log segment: %w", err)
	}
	return nil
}

func (s *spares) bytes() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.size * int64(len(s.files))
}

func makeSpare(path string, size int64) (err error) {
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
