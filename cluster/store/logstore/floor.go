package logstore

import "encoding/binary"

// keyFloor holds the index of the newest snapshot that this master has completed. Raft deletes the
// whole log after it installs a snapshot, which leaves the snapshot as the only copy. Without the
// floor, a master that lost that snapshot would start empty, and vote as if it had never seen an
// entry.
var keyFloor = []byte("taskraft/floor")

// RaiseFloor durably records that a snapshot up to index is complete. Call it before deleting the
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

// Floor returns the highest index that RaiseFloor has stored.
func (s *Store) Floor() (uint64, error) { return s.GetUint64(keyFloor) }

// CheckFloor returns an error if the log and the snapshots end below the floor, or are both empty.
// newest is the index of the newest snapshot, or 0 if there is none. fresh permits an empty master.
// It is for a master that has joined a cluster, and has not yet raised its floor with its first
// entry. Call CheckFloor after Bootstrap and before DropSuperseded.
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
