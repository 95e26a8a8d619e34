package logstore

import (
	"errors"
	"fmt"
	"os"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// Corruption is a part of the log that a scrub could not read back. Unlike a failed read by Raft,
// it does not stop the store, because the entries have usually been applied, and compaction can
// remove them.
type Corruption struct {
	Err         error
	logPosition ScrubPosition
}

// ScrubPosition identifies a part of the log: a segment number for a WAL, or an entry's index for
// bbolt.
type ScrubPosition uint64

// Scrub reads all entries back, and returns the newest corruption, or nil. It calls onRead with the
// size of each read, and stops if onRead returns false.
func (s *Store) Scrub(onRead func(bytes int) bool) (newest *Corruption) {
	if s.wal != nil {
		for _, number := range s.wal.SegmentNumbers() {
			if err := s.wal.Check(number, onRead); err != nil {
				newest = &Corruption{err, ScrubPosition(number)}
			}
		}
		return newest
	}
	stats := s.Stats()
	for i := stats.First; i > 0 && i <= stats.Last; i++ {
		var l raft.Log
		err := s.guard.read(func() error {
			if err := s.backend.GetLog(i, &l); err != nil {
				return err
			}
			return verifyChecksum(&l)
		})
		if err != nil && !errors.Is(err, raft.ErrLogNotFound) && s.hasEntry(i) {
			newest = &Corruption{fmt.Errorf("%s: read entry %d: %w", s.cfg.Path, i, err), ScrubPosition(i)}
		}
		if !onRead(int(entrySize(&l))) {
			break
		}
	}
	return newest
}

// CompactionTargetFor is like CompactionTarget for the position of a corruption.
func (s *Store) CompactionTargetFor(d *Corruption) (through uint64, gone bool, err error) {
	return s.CompactionTarget(d.logPosition)
}

// CompactionTarget returns the index through which the log must be compacted to remove p, which is
// a WAL segment or a bbolt entry. If p is already removed, it returns 0 and sets gone. If p is the
// active WAL segment, it starts a new one.
func (s *Store) CompactionTarget(p ScrubPosition) (through uint64, gone bool, err error) {
	switch {
	case s.wal != nil:
	case s.hasEntry(uint64(p)):
		return uint64(p), false, nil
	default:
		return 0, true, nil
	}
	err = s.guard.write("begin a segment", func() (err error) {
		through, gone, err = s.wal.Retire(uint64(p))
		return err
	})
	return through, gone, err
}

// CheckStable reads back and verifies the term, the vote and other stable values. A failure does
// not stop the store.
func (s *Store) CheckStable() error {
	if _, err := os.Stat(s.cfg.Path); errors.Is(err, os.ErrNotExist) { // a deleted file stays readable while it is open
		return err
	}
	for _, key := range [][]byte{keyCurrentTerm, keyVote, keyOwner, keyBackend, keyFloor, keyCommitted, keyErased, keyTerms} {
		err := s.guard.read(func() error {
			withChecksum, err := s.db.Get(key)
			if err == nil {
				_, err = decodeStable(key, withChecksum)
			}
			return err
		})
		if err != nil && !errors.Is(err, raftboltdb.ErrKeyNotFound) {
			return fmt.Errorf("%s: %w", s.cfg.Path, err)
		}
	}
	return nil
}
