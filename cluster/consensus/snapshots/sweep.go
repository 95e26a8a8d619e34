package snapshots

import (
	"context"
	"errors"

	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cluster/store/spill"
)

// SweepRequest requests that the next snapshot replace all others, and that the spill files be
// swept. The sweep runs while the snapshot is persisted, because only then is the exact set of
// pieces in use known.
type SweepRequest struct {
	Evacuate bool  // see spill.Sweep.Run
	Left     error // set to the reason if files still hold data that the snapshot does not need
}

// TakeAndSweep takes a snapshot that fulfills request, and retains the given number of log entries
// before it.
func (s *Taker) TakeAndSweep(ctx context.Context, entries uint64, request *SweepRequest) error {
	defer s.Local.sweepRequest.CompareAndSwap(request, nil)
	return s.takeWithPrepare(ctx, entries, func() {
		s.Local.sealRequested.Store(true)
		s.Local.sweepRequest.Store(request)
	})
}

// sweepFiles removes the snapshots before the one written last, and then runs the sweep.
func (s *Store) sweepFiles(sweep *spill.Sweep, linked, evacuate bool) error {
	if err := errors.Join(s.removeReplaced(), datadir.SyncDir(s.path)); err != nil {
		return err
	}
	if s.IsSending() { // A transfer may be reading a removed snapshot through its open files. Later transfers send the newest snapshot.
		return spill.ErrInUse
	}
	return sweep.Run(linked, evacuate)
}

// IsSending reports whether a local snapshot is being expanded for another master.
func (s *Store) IsSending() bool {
	if !s.expandMu.TryLock() {
		return true
	}
	s.expandMu.Unlock()
	return false
}
