package logstore

import "encoding/binary"

// keyFloor holds the index of the newest snapshot that this master has completed. Raft deletes the
// whole log after it installs a snapshot, which leaves the snapshot as the only copy. Without the
// floor, a master that lost that snapshot would start empty, and vote as if it had never seen an
// entry.
var keyFloor = []byte("taskraft/floor")

// RaiseFloor durably records that a snapshot up to index is complete. The highest such index is
// called the floor, and lets CheckFloor detect a lost snapshot. Call RaiseFloor before deleting the
// log that the snapshot replaces.
func (s *Store) RaiseFloor(index uint64) error {
	s.metadataMu.Lock()
	defer s.metadataMu.Unlock()
	floor, err := s.GetUint64(keyFloor)
	if err != nil || index <= floor {
		return err
	}
	return s.put(keyFloor, binary.BigEndian.AppendUint64(nil, index))
}

// Floor returns the index of the newest snapshot that this master has completed, as recorded by
// RaiseFloor.
func (s *Store) Floor() (uint64, error) { return s.GetUint64(keyFloor) }

// CheckFloor detects lost data at startup. It returns an error if both the log and the newest
// snapshot end before the index that RaiseFloor has recorded, or if there is neither a log nor a
// snapshot. newest is the index of the newest snapshot, or 0 if there is none.
//
// fresh permits a master without a log or snapshot. Set it for a master that has joined a cluster,
// and has not yet called RaiseFloor with its first entry.
//
// Call CheckFloor after Bootstrap and before DropSuperseded.
func (s *Store) CheckFloor(newest uint64, fresh bool) error {
	floor, err := s.GetUint64(keyFloor)
	if err != nil {
		return err
	}
	last, err := s.LastIndex()
	switch {
	case err != nil:
		return err
	case max(last, newest) < floor:
		return dataLostError(s.cfg.Path, "the log ends at entry %d and the newest snapshot at %d, but this master had a snapshot up to %d: data lost",
			last, newest, floor)
	case last == 0 && newest == 0 && !fresh:
		return dataLostError(s.cfg.Path, "the log is empty and there is no snapshot, but this master has taken part in its cluster: data lost")
	default:
		return nil
	}
}
