package logstore

// keyErased holds the number of deletions whose data this master has removed from its files.
var keyErased = []byte("taskraft/erased")

// Erased returns the value that SetErased last stored.
func (s *Store) Erased() (uint64, error) { return s.GetUint64(keyErased) }

// SetErased durably records the number of deletions whose data is gone from this master's files.
func (s *Store) SetErased(n uint64) error { return s.SetUint64(keyErased, n) }

// Cut prepares to erase everything that the log holds so far, and returns the position of the log's
// current end. Once the log is compacted past that position (see CompactionTarget), no WAL file
// holds anything that was written before the call. The bbolt backend gives no such guarantee,
// because it keeps deleted entries in its free pages until it reuses them.
func (s *Store) Cut() (p ScrubPosition, err error) {
	if s.wal == nil {
		return ScrubPosition(s.Stats().Last), nil
	}
	err = s.guard.write("begin a segment", func() error {
		number, err := s.wal.Cut()
		p = ScrubPosition(number)
		return err
	})
	return p, err
}
