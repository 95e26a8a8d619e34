package logstore

// keyErased holds the number of deletions whose data this master has removed from its files.
var keyErased = []byte("taskraft/erased")

// Erased returns what SetErased has stored last.
func (s *Store) Erased() (uint64, error) { return s.GetUint64(keyErased) }

// SetErased remembers durably how many deletions have left nothing in this master's files.
func (s *Store) SetErased(n uint64) error { return s.SetUint64(keyErased, n) }

// Cut returns the place where the log ends now. Once the log is compacted past it (see Through), no file of a
// WAL has anything that was written before. bbolt keeps deleted entries in its free pages until it reuses them.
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
