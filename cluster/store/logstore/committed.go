package logstore

import (
	"encoding/binary"
	"fmt"
)

// keyCommitted holds an index up to which this master knows the log to be committed.
var keyCommitted = []byte("taskraft/committed")

// RaiseCommitted durably records that the entries up to index are committed. The stored index may
// lag behind the true commit index. Entries after it can be replaced under Raft's usual rules.
func (s *Store) RaiseCommitted(index uint64) error {
	s.metadataMu.Lock()
	defer s.metadataMu.Unlock()
	before, err := s.GetUint64(keyCommitted)
	if err != nil || index <= before {
		return err
	}
	return s.put(keyCommitted, binary.BigEndian.AppendUint64(nil, index))
}

// Committed returns the highest index that RaiseCommitted has stored.
func (s *Store) Committed() (uint64, error) { return s.GetUint64(keyCommitted) }

// protectCommitted returns an error if deleting the log from an index onward would remove committed
// entries, which means that a leader has different entries at those indexes. That never happens in
// a cluster whose disks keep their acknowledged writes. After the error, Raft continues without the
// deletion, and later retries it.
func (s *Store) protectCommitted(from uint64) error {
	committed, err := s.GetUint64(keyCommitted)
	if err != nil {
		return err
	}
	committed = max(committed, s.cfg.Committed())
	if from > committed {
		return nil
	}
	s.cfg.OnReplaced(from, committed)
	return fmt.Errorf("entries %d to %d are committed and cannot be replaced", from, committed)
}
