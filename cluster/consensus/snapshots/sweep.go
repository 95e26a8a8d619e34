package snapshots

import (
	"context"
	"errors"

	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cluster/store/spill"
)

// SweepRequest asks that the next snapshot replace all others, and that its files be swept. That happens while the
// snapshot is persisted, because only then is everything that it names known to be in use.
type SweepRequest struct {
	Evacuate bool  // see spill.Sweep.Run
	Left     error // why files still have data that the snapshot does not need
}

// TakeAndSweep takes such a snapshot, with a tail of so many entries.
func (s *Taker) TakeAndSweep(ctx context.Context, entries uint64, request *SweepRequest) error {
	defer s.Local.sweepRequest.CompareAndSwap(request, nil)
	return s.takeWithPrepare(ctx, entries, func() {
		s.Local.sealRequested.Store(true)
		s.Local.sweepRequest.Store(request)
	})
}

// sweepFiles follows the snapshot that was written last.
func (s *Store) sweepFiles(sweep *spill.Sweep, linked, evacuate bool) error {
	if err := errors.Join(s.removeReplaced(), datadir.SyncDir(s.path)); err != nil {
		return err
	}
	if s.IsSending() { // a transfer reads a removed snapshot through its open files; later ones send the newest
		return spill.ErrInUse
	}
	return sweep.Run(linked, evacuate)
}

// IsSending reports whether a snapshot is being made whole for another master.
func (s *Store) IsSending() bool {
	if !s.expandMu.TryLock() {
		return true
	}
	s.expandMu.Unlock()
	return false
}
