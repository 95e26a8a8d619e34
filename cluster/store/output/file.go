package output

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cluster/store/segment"
)

const (
	dataSuffix  = ".out"
	indexSuffix = ".idx"
	nameFormat  = "%016x-%016x"
)

// fileID names a file on all masters.
type fileID struct{ time, random uint64 }

func (a fileID) compare(b fileID) int {
	return cmp.Or(cmp.Compare(a.time, b.time), cmp.Compare(a.random, b.random))
}

func readFileID(d *segment.Cursor) fileID { return fileID{d.Number(), d.Number()} }

// outputFile is this master's copy of a file.
type outputFile struct {
	id        fileID
	path      string      // without a suffix
	dirSynced atomic.Bool // its directory entry is durable
	unsynced  atomic.Bool // it has grown since its last sync began

	ioMu         sync.Mutex // held while it is read or changed; locked before Store.mu
	writeBehind  datadir.WriteBehind
	hadReadError bool // the last sweep met a read error: at the next one, that counts as damage

	// These change with both io and Store.mu held.
	fileSummary
	index      *fileIndex // nil: it is only on disk
	indexSaved bool       // the index on disk is up to date
	removed    bool

	// These are guarded by Store.mu.
	writeErr                  error // a write has failed, so nothing more is appended until a sweep
	needsGC                   bool  // it needs a sweep
	grownAt, usedAt, lastGCAt time.Time
}

func (s *Store) newFile(id fileID) *outputFile {
	return &outputFile{id: id, path: filepath.Join(s.cfg.Dir, fmt.Sprintf(nameFormat, id.time, id.random))}
}

// filesWhere returns the files that pass a test, oldest first. The test runs with mu held.
func (s *Store) filesWhere(match func(*outputFile) bool) []*outputFile {
	s.mu.Lock()
	defer s.mu.Unlock()
	var found []*outputFile
	for f := range maps.Values(s.files) {
		if match(f) {
			found = append(found, f)
		}
	}
	slices.SortFunc(found, func(a, b *outputFile) int { return a.id.compare(b.id) })
	return found
}

func (s *Store) fileHeader() []byte {
	return fileFormat.AppendHeader(nil, segment.Header{Owner: s.cfg.Owner})
}

// putBlocks adds encoded blocks to a file, which it creates if necessary. It does not wait for a sync.
func (s *Store) putBlocks(id fileID, blocks []byte) (*outputFile, error) {
	for {
		s.mu.Lock()
		f, err := s.files[id], s.rejectionError()
		if f != nil {
			err = cmp.Or(err, f.writeErr)
		} else if err == nil {
			f = s.newFile(id)
			f.index, f.grownAt, f.lastGCAt, s.files[id] = newFileIndex(), time.Now(), time.Now(), f
			f.needsGC = true // a task may have been removed while its output was on the way
		}
		s.mu.Unlock()
		if err == nil {
			err = s.appendTo(f, blocks)
		}
		if !errors.Is(err, errRemoved) {
			s.recordWriteResult(err)
			s.evictToLimit()
			return f, err
		}
	}
}

var errRemoved = fmt.Errorf("the file was removed: %w", fs.ErrNotExist)

// appendTo appends those of some blocks that the file lacks.
func (s *Store) appendTo(f *outputFile, blocks []byte) error {
	f.ioMu.Lock()
	defer f.ioMu.Unlock()
	if err := s.loadIndex(f); err != nil {
		return err
	}
	var blockErr error
	_, err := segment.Scan(bytes.NewReader(blocks), 0, int64(len(blocks)), func(at int64, k *segment.Block) bool {
		var extents []extent
		if extents, _, blockErr = decodeExtents(k); blockErr != nil || f.index.blockOffset(k.From) != 0 {
			return blockErr == nil
		}
		b := blocks[at : at+k.Size()]
		if f.size == 0 {
			b = append(s.fileHeader(), b...)
		}
		blockErr = s.writeAtEnd(f, b)
		s.mu.Lock()
		defer s.mu.Unlock()
		if blockErr != nil {
			f.writeErr, f.needsGC = blockErr, true
			return false
		}
		s.diskBytes += int64(len(b))
		f.index.add(&f.fileSummary, f.size+int64(len(b))-k.Size(), k, extents)
		f.indexSaved, f.grownAt = false, time.Now()
		s.scheduleSync(f)
		return true
	})
	return cmp.Or(blockErr, err)
}

func (s *Store) writeAtEnd(f *outputFile, b []byte) error {
	if err := s.cfg.BeforeWrite(); err != nil {
		return err
	}
	if f.size == 0 {
		if err := os.MkdirAll(s.cfg.Dir, 0o700); err != nil {
			return err
		}
	}
	w, err := segment.OpenForWriting(f.path + dataSuffix)
	if err != nil {
		return err
	}
	if _, err = w.WriteAt(b, f.size); err == nil {
		f.writeBehind.NotifySize(w, f.size+int64(len(b)))
	}
	return errors.Join(err, w.Close())
}

// sync makes what was put into a file durable. After a failure, no later sync of the file counts.
func (s *Store) sync(f *outputFile) error {
	f.unsynced.Store(false)
	w, err := os.OpenFile(f.path+dataSuffix, os.O_WRONLY, 0)
	if err == nil {
		err = errors.Join(w.Sync(), w.Close())
	}
	if parent := filepath.Dir(s.cfg.Dir); err == nil && !f.dirSynced.Load() {
		err = errors.Join(datadir.SyncDir(s.cfg.Dir), datadir.SyncDir(parent), datadir.SyncDir(filepath.Dir(parent)))
		f.dirSynced.Store(err == nil)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil && !f.removed {
		f.writeErr, f.needsGC = err, true
	}
	return f.writeErr
}

// readBlocks visits the wanted blocks of a file until visit returns false. It skips blocks that cannot be
// read, and reports whether there were any. With f.io held.
func (s *Store) readBlocks(f *outputFile, wanted func(number uint64) bool, visit func(*segment.Block) bool) (damaged bool, err error) {
	if err := s.loadIndex(f); err != nil {
		return false, err
	}
	r, err := os.Open(f.path + dataSuffix)
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	} else if err != nil {
		return false, err
	}
	defer r.Close()
	for number, at := range f.index.offsets {
		if at == 0 || !wanted(uint64(number)) {
			continue
		}
		k := new(segment.Block)
		switch readErr := k.Read(r, at, f.size); {
		case readErr != nil && !errors.Is(readErr, segment.ErrDamaged) && !f.hadReadError:
			err = readErr
		case readErr != nil || k.From != uint64(number):
			damaged = true
		case !visit(k):
			return damaged, err
		}
	}
	return damaged, err
}

// getBlocks is readBlocks for a file that this master may not have.
func (s *Store) getBlocks(id fileID, wanted func(number uint64) bool, visit func(*segment.Block) bool) {
	s.mu.Lock()
	f := s.files[id]
	s.mu.Unlock()
	if f == nil {
		return
	}
	f.ioMu.Lock()
	defer f.ioMu.Unlock()
	if damaged, err := s.readBlocks(f, wanted, visit); damaged || err != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		f.needsGC = true
	}
}

// removeFile deletes a file. With f.io held.
func (s *Store) removeFile(f *outputFile) error {
	if f.removed {
		return nil
	}
	if err := errors.Join(removeIfExists(f.path+indexSuffix), removeIfExists(f.path+dataSuffix)); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.files, f.id)
	f.removed, f.index, s.diskBytes = true, nil, s.diskBytes-f.size
	return nil
}

// removeWithTombstone deletes a file that is not to be fetched again. With f.io held.
func (s *Store) removeWithTombstone(f *outputFile) error {
	s.mu.Lock()
	s.tombstones[f.id] = time.Now()
	s.mu.Unlock()
	return s.removeFile(f)
}

func removeIfExists(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// replaceFile gives a file new contents: after a crash it has either these or the old ones.
func (s *Store) replaceFile(path string, contents []byte) error {
	if err := errors.Join(s.cfg.BeforeWrite(), os.MkdirAll(s.cfg.Dir, 0o700)); err != nil {
		return err
	}
	return segment.ReplaceFile(path, contents)
}
