package logstore

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// entryOverheadBytes estimates an entry's size on disk in addition to its data and extensions: the
// encoding's keys and values, and bbolt's element and key.
const entryOverheadBytes = 96

func entrySize(l *raft.Log) int64 {
	return int64(len(l.Data) + len(l.Extensions) + entryOverheadBytes)
}

// FirstIndex returns the index of the first entry, 0 when the log is empty.
func (s *Store) FirstIndex() (uint64, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.span.first, nil
}

// LastIndex returns the index of the last entry, 0 when the log is empty.
func (s *Store) LastIndex() (uint64, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.span.last(), nil
}

// GetLog reads an entry. It returns raft.ErrLogNotFound for an index outside the log. A missing or
// corrupt entry inside the log is fatal.
func (s *Store) GetLog(index uint64, out *raft.Log) error {
	if !s.guard.failed.Load() && s.cache.get(index, out) {
		return nil
	}
	if !s.hasEntry(index) {
		return raft.ErrLogNotFound
	}
	*out = raft.Log{} // out's slices may belong to the cache, and decoding would overwrite them
	err := s.guard.read(func() error {
		if err := s.backend.GetLog(index, out); err != nil {
			return err
		}
		if out.Index != index {
			return fmt.Errorf("its index reads %d", out.Index)
		}
		return verifyChecksum(out)
	})
	switch {
	case err == ErrClosed:
		s.cfg.BeforeRaftPanic()
		return err
	case err == nil:
		return nil
	case !s.hasEntry(index): // deleted concurrently
		return raft.ErrLogNotFound
	case s.wal != nil:
		return s.guard.fail(fmt.Errorf("read entry %d from the directory wal: %w", index, err))
	default:
		return s.guard.fail(fmt.Errorf("read entry %d: %w", index, err))
	}
}

func (s *Store) hasEntry(index uint64) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.span.has(index)
}

// Configuration returns the newest Raft configuration that was in the log when it was opened, or
// nil if there was none.
func (s *Store) Configuration() (*raft.Configuration, error) {
	var l raft.Log
	if err := s.GetLog(s.configIndex, &l); errors.Is(err, raft.ErrLogNotFound) || (err == nil && l.Type != raft.LogConfiguration) {
		return nil, nil // the entry has since been deleted or replaced
	} else if err != nil {
		return nil, err
	}
	c := raft.DecodeConfiguration(l.Data)
	return &c, nil
}

// StoreLog stores one entry.
func (s *Store) StoreLog(log *raft.Log) error { return s.StoreLogs([]*raft.Log{log}) }

// StoreLogs stores entries durably and atomically. Their indexes must continue the log, unless it
// is empty. An entry without a checksum is given one in place. An entry that has a checksum came
// from a leader, and must match it.
func (s *Store) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	if err := s.guard.blockIfFailed(); err != nil { // check before taking the lock, which a hung append holds
		return err
	}
	s.appendMu.Lock()
	defer s.appendMu.Unlock()
	err := s.timedWrite("store entries", func() error {
		if err := s.prepareAppend(logs); err != nil {
			return err
		}
		s.cfg.BeforeStore(logs)
		return s.backend.StoreLogs(logs)
	})
	if err != nil {
		return err
	}
	s.mu.Lock()
	for _, l := range logs {
		s.span.add(l.Index, entrySize(l))
	}
	s.mu.Unlock()
	s.cache.add(logs)
	if s.endMarkTimer != nil {
		s.endMarkTimer.Reset(endMarkDelay)
	}
	s.cfg.AfterStore()
	return nil
}

// prepareAppend checks that the entries continue the log, and adds or verifies their checksums.
func (s *Store) prepareAppend(logs []*raft.Log) error {
	s.mu.RLock()
	next := s.span.last() + 1
	if s.span.empty() {
		next = logs[0].Index
	}
	s.mu.RUnlock()
	checksums := make([]byte, checksumSize*len(logs))
	for i, l := range logs {
		if l.Index != next+uint64(i) {
			return fmt.Errorf("entry %d would leave a hole, the log continues at %d", l.Index, next+uint64(i))
		}
		if _, _, hasChecksum := splitChecksum(l.Extensions); !hasChecksum {
			addChecksum(l, checksums[checksumSize*i:])
		} else if err := verifyChecksum(l); err != nil {
			return err
		}
	}
	return nil
}

// boltDeleteEntries and boltDeleteBytes limit how much DeleteRange deletes in one bbolt
// transaction, so that concurrent appends wait only briefly.
const (
	boltDeleteEntries = 1024
	boltDeleteBytes   = 16 << 20
)

// DeleteRange deletes the entries in [lo, hi], which must be a prefix or a suffix of the log. A
// prefix is deleted from the front, concurrently with appends. A suffix is deleted from the back,
// so that a crash leaves no gap. The whole log, which Raft deletes after installing a snapshot,
// counts as a suffix, so a crash leaves a log that DropSuperseded recognizes.
func (s *Store) DeleteRange(lo, hi uint64) error {
	if err := s.guard.blockIfFailed(); err != nil {
		return err
	}
	s.appendMu.Lock()
	s.mu.RLock()
	sp := s.span
	s.mu.RUnlock()
	lo, hi = max(lo, sp.first), min(hi, sp.last())
	switch {
	case sp.empty() || lo > hi:
		s.appendMu.Unlock()
		return nil
	case hi == sp.last():
		defer s.appendMu.Unlock()
		if err := s.prepareSuffixDelete(lo, sp.first); err != nil {
			return err
		}
		return s.deleteSuffix(lo, hi)
	case lo == sp.first:
		s.appendMu.Unlock()
		if err := s.saveTermStarts(lo, hi); err != nil {
			return err
		}
		return s.deletePrefix(lo, hi)
	default:
		s.appendMu.Unlock()
		return s.guard.fail(fmt.Errorf("delete entries %d to %d would leave a hole in %d to %d", lo, hi, sp.first, sp.last()))
	}
}

// prepareSuffixDelete prepares to delete the log from an index onward, and rejects the deletion of
// committed entries. The whole log is deleted in two cases: a newer snapshot covers it, or a leader
// has different entries directly after the newest snapshot.
func (s *Store) prepareSuffixDelete(from, first uint64) error {
	floor, err := s.GetUint64(keyFloor)
	if err != nil {
		return err
	}
	if from == first && floor >= from {
		return s.clearTermStarts()
	}
	return s.protectCommitted(from)
}

// deletePrefix deletes the first entries of the log in bounded steps. Each step hides its entries
// before deleting them, so that no reader gets an entry that is being deleted.
func (s *Store) deletePrefix(lo, hi uint64) error {
	for lo <= hi {
		s.mu.Lock()
		to := lo + min(hi-lo, s.maxDeleteEntries-1)
		for to > lo && s.span.bytesThrough(to)-s.span.bytesThrough(lo-1) > s.maxDeleteBytes {
			to = lo + (to-lo)/2
		}
		s.span.dropThrough(to)
		s.mu.Unlock()
		s.cache.dropThrough(to)
		if err := s.timedWrite("delete entries", func() error { return s.backend.DeleteRange(lo, to) }); err != nil {
			return err
		}
		lo = to + 1
	}
	return nil
}

// deleteSuffix is like deletePrefix for the end of the log. hi must be the last entry.
func (s *Store) deleteSuffix(lo, hi uint64) error {
	for lo <= hi {
		s.mu.Lock()
		from := hi - min(hi-lo, s.maxDeleteEntries-1)
		for from < hi && s.span.bytesThrough(hi)-s.span.bytesThrough(from-1) > s.maxDeleteBytes {
			from = hi - (hi-from)/2
		}
		s.span.dropFrom(from)
		s.mu.Unlock()
		s.cache.dropFrom(from)
		if err := s.timedWrite("delete entries", func() error { return s.backend.DeleteRange(from, hi) }); err != nil {
			return err
		}
		hi = from - 1
	}
	return nil
}

// BytesSince returns the size of the log after the entry at index. A snapshot is due when this is
// large for the last snapshot's index.
func (s *Store) BytesSince(index uint64) int64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.span.bytesAfter(index)
}

// TailEntries returns how many of the newest entries fit into n bytes. Use it as
// raft.Config.TrailingLogs to retain a tail of that size.
func (s *Store) TailEntries(n int64) uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.span.empty() {
		return 0
	}
	return s.span.last() + 1 - s.span.tailStart(n)
}
