package logstore

import (
	"errors"
	"fmt"
	"os"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// Corruption is a part of the log that cannot be read back. Unlike a failed read of Raft's, it does not stop
// the store: the entries have usually been applied, and compaction can remove them.
type Corruption struct {
	Err   error
	place ScrubPosition
}

// ScrubPosition is a part of the log: the number of a segment, or the index of an entry in bbolt.
type ScrubPosition uint64

// Scrub reads the entries back, and returns the newest damage or nil. It calls read with the size of each
// piece, and stops when that returns false.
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

// CompactionTargetFor returns the entry through which the log must be compacted to be rid of some damage, or gone if it is.
func (s *Store) CompactionTargetFor(d *Corruption) (through uint64, gone bool, err error) {
	return s.CompactionTarget(d.place)
}

// CompactionTarget returns the entry through which the log must be compacted to be rid of a place, or 0 and gone if it is.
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

// CheckStable reads term, vote and the other stable values back, without stopping the store.
func (s *Store) CheckStable() error {
	if _, err := os.Stat(s.cfg.Path); errors.Is(err, os.ErrNotExist) { // the open file would still be readable
		return err
	}
	for _, key := range [][]byte{keyCurrentTerm, keyVote, keyOwner, keyBackend, keyFloor, keyCommitted, keyErased} {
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
