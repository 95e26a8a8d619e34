package snapshots

import (
	"context"
	"errors"

	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cluster/store/spill"
)

// SweepRequest asks the next snapshot to replace all other snapshots, and to sweep the spill files,
// which hold the tasks that were moved out of memory. A sweep frees the ranges of those files that
// nothing refers to any more. It runs while the snapshot is persisted, because only then is it
// known exactly which ranges are in use.
type SweepRequest struct {
	// Evacuate makes the following snapshot move the live data out of any file whose unused ranges
	// cannot be freed in place. See spill.Sweep.Run.
	Evacuate bool
	// Left is the result of the sweep. It is nil if all unused data was freed, and otherwise
	// explains why some is left.
	Left error
}

// TakeAndSweep takes a snapshot, removes the older ones, and frees the unused ranges of the spill
// files, as SweepRequest describes. It retains the given number of log entries before the snapshot.
func (s *Taker) TakeAndSweep(ctx context.Context, entries uint64, request *SweepRequest) error {
	defer s.Local.sweepRequest.CompareAndSwap(request, nil)
	return s.takeWithPrepare(ctx, entries, func() {
		s.Local.sealRequested.Store(true)
		s.Local.sweepRequest.Store(request)
	})
}

// sweepFiles removes the snapshots that are older than the one written last, and then frees the
// unused ranges of the spill files. It returns an error if the files still hold data that the new
// snapshot does not need.
func (s *Store) sweepFiles(sweep *spill.Sweep, linked, evacuate bool) error {
	if err := errors.Join(s.removeReplaced(), datadir.SyncDir(s.path)); err != nil {
		return err
	}
	// A transfer to another master may still be reading a removed snapshot through its open files,
	// so their data must stay. Later transfers send the newest snapshot.
	if s.IsSending() {
		return spill.ErrInUse
	}
	return sweep.Run(linked, evacuate)
}

// IsSending reports whether a snapshot and its hard-linked files are being read, in order to send
// them to another master.
func (s *Store) IsSending() bool {
	if !s.expandMu.TryLock() {
		return true
	}
	s.expandMu.Unlock()
	return false
}
