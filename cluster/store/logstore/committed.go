package logstore

import (
	"encoding/binary"
	"fmt"
)

// keyCommitted holds an index up to which this master knows the log to be committed.
var keyCommitted = []byte("taskraft/committed")

// RaiseCommitted remembers durably that the entries up to index are committed. It may lag
// behind: an entry that is not known to be committed can be replaced, as Raft has it.
func (s *Store) RaiseCommitted(index uint64) error {
	s.floorMu.Lock()
	defer s.floorMu.Unlock()
	before, err := s.GetUint64(keyCommitted)
	if err != nil || index <= before {
		return err
	}
	return s.put(keyCommitted, binary.BigEndian.AppendUint64(nil, index))
}

// Committed returns the index that RaiseCommitted remembered last.
func (s *Store) Committed() (uint64, error) { return s.GetUint64(keyCommitted) }

// protectCommitted returns an error if committed entries are to be deleted because a leader has
// others in their place. In a cluster whose disks keep what they have confirmed that never
// happens. Raft then goes on without them, and asks again.
func (s *Store) protectCommitted(from uint64) error {
	committed, err := s.GetUint64(keyCommitted)
	if err != nil {
		return err
	}
	if committed = max(committed, s.cfg.Committed()); from > committed {
		return nil
	}
	s.cfg.OnReplaced(from, committed)
	return fmt.Errorf("entries %d to %d are committed: they are kept", from, committed)
}
