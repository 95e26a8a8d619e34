package logstore

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/store/logstore/wal"
)

// Kind names the backend that stores the entries. The term, the vote and the other stable values
// are always in bbolt.
type Kind string

// The entry backends. A directory keeps the backend that it was created with.
const (
	WAL  Kind = "wal"  // segment files next to the bbolt file; one fdatasync per write
	Bolt Kind = "bolt" // the bbolt file itself; two fdatasyncs per write
)

// keyBackend holds the Kind and, for a WAL, a colon and the WAL's ID. Without it, a directory whose
// WAL was deleted would look new.
var keyBackend = []byte("taskraft/log")

// entryBackend stores the log's entries. StoreLogs and DeleteRange are durable when they return.
// DeleteRange must be given a prefix or a suffix of the log.
type entryBackend interface {
	StoreLogs(logs []*raft.Log) error
	GetLog(index uint64, out *raft.Log) error
	DeleteRange(lo, hi uint64) error
}

// walBackend adapts a WAL to entryBackend.
type walBackend struct{ log *wal.Log }

func (s walBackend) StoreLogs(logs []*raft.Log) error { return s.log.Append(logs) }

func (s walBackend) GetLog(index uint64, out *raft.Log) error {
	found, err := s.log.Get(index, out)
	if err == nil && !found {
		return raft.ErrLogNotFound
	}
	return err
}

func (s walBackend) DeleteRange(lo, hi uint64) error {
	if hi == s.log.Last() {
		return s.log.DropBack(lo)
	}
	return s.log.DropFront(hi)
}

// openBackend opens the backend that the file names, or creates one for a new file.
func (s *Store) openBackend(f *inspectResult) error {
	text := string(f.stable[string(keyBackend)])
	kind, id, _ := strings.Cut(text, ":")
	if text == "" && (!f.span.empty() || len(f.stable) > 0) {
		kind = string(Bolt) // a file with state but no keyBackend uses bbolt
	}
	if kind != "" && s.cfg.Kind != "" && kind != string(s.cfg.Kind) {
		return diskError(s.cfg.Path, "the log of this directory uses the store %q, not %q: omit --log-store, or remove this member and re-add it with an empty directory",
			kind, s.cfg.Kind)
	}
	switch Kind(kind) {
	case Bolt:
	case WAL:
		return s.openWAL(id)
	case "":
		return s.createBackend()
	default:
		return diskError(s.cfg.Path, "the log uses the store %q, which this version does not support: upgrade this node", kind)
	}
	s.useBolt(f.span)
	s.configIndex = f.configIndex
	return nil
}

// createBackend creates the entry backend of a new file.
func (s *Store) createBackend() error {
	if s.cfg.Kind == Bolt {
		if err := s.saveBackendKind(string(Bolt)); err != nil {
			return err
		}
		s.useBolt(logSpan{})
		return nil
	}
	id, err := wal.Identify(s.walPath()) // an interrupted start may have created the WAL
	if errors.Is(err, fs.ErrNotExist) {
		id, err = wal.Create(s.walPath(), s.cfg.SegmentBytes)
	}
	if err != nil {
		return diskError(s.walPath(), "create log: %w", err)
	}
	text := hex.EncodeToString(id[:])
	if err := s.saveBackendKind(string(WAL) + ":" + text); err != nil {
		return err
	}
	return s.openWAL(text)
}

// saveBackendKind stores text under keyBackend.
func (s *Store) saveBackendKind(text string) error {
	err := recoverAsError(func() error { return s.db.Set(keyBackend, addValueChecksum(keyBackend, []byte(text))) })
	if err != nil {
		return diskError(s.cfg.Path, "record the kind of log store: %w", err)
	}
	return nil
}

func (s *Store) useBolt(sp logSpan) {
	s.backend, s.span = s.db, sp
	s.maxDeleteEntries = boltDeleteEntries
	s.maxDeleteBytes = boltDeleteBytes
}

func (s *Store) walPath() string { return filepath.Join(filepath.Dir(s.cfg.Path), "wal") }

// openWAL opens the WAL, checks that it has the given ID, and verifies every entry.
func (s *Store) openWAL(id string) error {
	path := s.walPath()
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return dataLostError(path, "the log of %s is missing: data lost", s.cfg.Owner)
	}
	found, err := wal.Identify(path)
	if err != nil {
		return diskError(path, "check log: %w", err)
	}
	if hex.EncodeToString(found[:]) != id {
		return identityError(path, "the log and %s beside it are not from one directory: put back the right ones", filepath.Base(s.cfg.Path))
	}
	log, err := wal.Open(path, s.cfg.SegmentBytes, func(l *raft.Log) error {
		if err := verifyChecksum(l); err != nil {
			return fmt.Errorf("%w: %w", err, wal.ErrDamaged)
		}
		s.span.overwrite(l.Index, entrySize(l))
		if l.Type == raft.LogConfiguration {
			s.configIndex = l.Index
		}
		return nil
	})
	if err != nil {
		return diskError(path, "check log: %w", err)
	}
	s.span.trimTo(log.First(), log.Last())
	if n := log.TornBytes(); n > 0 {
		s.cfg.Logger.Warn("dropped an incomplete write at the end of the log", "bytes", n)
	}
	log.SetDisk(s.cfg.Disk)
	s.wal, s.backend = log, walBackend{log}
	s.maxDeleteEntries, s.maxDeleteBytes = math.MaxUint64, math.MaxInt64 // a deletion of any size writes a single frame
	s.endMarkTimer = time.AfterFunc(time.Hour, s.writeEndMark)
	s.endMarkTimer.Stop()
	return nil
}

// endMarkDelay is how long the log must be idle before an end mark is written after its last batch.
// Until then, corruption of that batch looks like a torn write.
const endMarkDelay = time.Second

// writeEndMark writes the frame that distinguishes corruption of the last batch from a torn write.
func (s *Store) writeEndMark() {
	if s.guard.failed.Load() || s.guard.isClosed() {
		return
	}
	_ = s.guard.write("mark the log's end", s.wal.Mark) // a failure stops the store
}

// closeWAL writes an end mark and closes the WAL, if there is one.
func (s *Store) closeWAL() error {
	if s.wal == nil {
		return nil
	}
	s.endMarkTimer.Stop()
	if !s.guard.failed.Load() {
		_ = s.guard.write("mark the log's end", s.wal.Mark) // the guard has reported any failure
	}
	return s.wal.Close()
}

// fileBytes returns the total size of the store's files.
func (s *Store) fileBytes() int64 {
	n := int64(0)
	if info, err := os.Stat(s.cfg.Path); err == nil {
		n = info.Size()
	}
	if s.wal != nil {
		n += s.wal.FileBytes()
	}
	return n
}

// ReleaseSpareSpace deletes, in the background, WAL files that are preallocated for later entries.
// If all is set, it deletes all but one. Otherwise it deletes at most one that has been unused for
// a while. It does nothing for the bbolt backend.
func (s *Store) ReleaseSpareSpace(all bool) {
	if s.wal != nil {
		s.wal.ReleaseSpares(all)
	}
}
