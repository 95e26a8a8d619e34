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

// fileID identifies a file on all masters.
type fileID struct{ time, random uint64 }

func (a fileID) compare(b fileID) int {
	return cmp.Or(cmp.Compare(a.time, b.time), cmp.Compare(a.random, b.random))
}

func readFileID(d *segment.Cursor) fileID { return fileID{d.Number(), d.Number()} }

// outputFile is a file of task output on this master's disk. Other masters hold replicas under the
// same fileID.
type outputFile struct {
	id        fileID
	path      string      // without a suffix
	dirSynced atomic.Bool // the file's directory entry is durable
	unsynced  atomic.Bool // the file has grown since its last sync started

	ioMu        sync.Mutex // held while the file is read or modified; acquired before Store.mu
	writeBehind datadir.WriteBehind
	// hadReadError is set if the last garbage collection hit a read error. A repeated error then
	// counts as corruption.
	hadReadError bool

	// Modifying these fields requires both ioMu and Store.mu.
	fileSummary
	index      *fileIndex // nil unless loaded into memory
	indexSaved bool       // the index on disk is up to date
	removed    bool

	// Store.mu guards these fields.
	writeErr                  error // a failed write; blocks appends until the next garbage collection
	needsGC                   bool
	grownAt, usedAt, lastGCAt time.Time
}

func (s *Store) newFile(id fileID) *outputFile {
	return &outputFile{id: id, path: filepath.Join(s.cfg.Dir, fmt.Sprintf(nameFormat, id.time, id.random))}
}

// filesWhere returns the files that satisfy match, oldest first. It calls match with mu held.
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

// putBlocks adds encoded blocks to a file, and creates the file if necessary. It does not sync.
func (s *Store) putBlocks(id fileID, blocks []byte) (*outputFile, error) {
	for {
		s.mu.Lock()
		f, err := s.files[id], s.rejectionError()
		if f != nil {
			err = cmp.Or(err, f.writeErr)
		} else if err == nil {
			f = s.newFile(id)
			f.index = newFileIndex()
			f.grownAt = time.Now()
			f.lastGCAt = time.Now()
			s.files[id] = f
			f.needsGC = true // a task may have been removed while its output was in transit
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

// appendTo appends those of the encoded blocks that the file does not have yet.
func (s *Store) appendTo(f *outputFile, blocks []byte) error {
	f.ioMu.Lock()
	defer f.ioMu.Unlock()
	if err := s.loadIndex(f); err != nil {
		return err
	}
	var blockErr error
	_, err := segment.Scan(bytes.NewReader(blocks), 0, int64(len(blocks)), func(at int64, k *segment.Block) bool {
		var extents []extent
		extents, _, blockErr = decodeExtents(k)
		if blockErr != nil || f.index.blockOffset(k.From) != 0 {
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

// sync makes a file's blocks durable. After a failure it keeps returning that error until the file
// is rewritten.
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

// readBlocks visits the wanted blocks of a file until visit returns false. It skips corrupt blocks,
// and reports whether there were any. The caller must hold f.ioMu.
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

// getBlocks is like readBlocks for a file that this master may not have. It schedules garbage
// collection of the file after any error.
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

// removeFile deletes a file and its index. The caller must hold f.ioMu.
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
	f.removed = true
	f.index = nil
	s.diskBytes -= f.size
	return nil
}

// removeWithTombstone deletes a file, and prevents it from being fetched again. The caller must
// hold f.ioMu.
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

// replaceFile atomically replaces a file's contents, so that a crash leaves either the old or the
// new.
func (s *Store) replaceFile(path string, contents []byte) error {
	if err := errors.Join(s.cfg.BeforeWrite(), os.MkdirAll(s.cfg.Dir, 0o700)); err != nil {
		return err
	}
	return segment.ReplaceFile(path, contents)
}
