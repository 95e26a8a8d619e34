package snapshots

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/consensus/raftlogger"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cluster/store/logstore"
	"github.com/taskraft/taskraft/fsm"
)

// ReconcileWithLog checks that the snapshots and the log are consistent, and drops the log if the
// newest snapshot supersedes it. It returns the snapshots, newest first. oldest is the lowest index
// at which a snapshot may end, so that the log still has all entries after it.
//
// If mayBeEmpty is set, having neither snapshots nor a log is not an error. Set it only for a
// master that has joined a running cluster.
func ReconcileWithLog(snaps raft.SnapshotStore, store *logstore.Store, mayBeEmpty bool, log *slog.Logger) (list []*raft.SnapshotMeta, oldest uint64, err error) {
	if list, err = snaps.List(); err != nil {
		return nil, 0, &fault.Error{Kind: fault.Disk, Err: fmt.Errorf("list snapshots: %w", err)}
	}
	newest := uint64(0)
	if len(list) > 0 {
		newest = list[0].Index
	}
	if err := store.CheckFloor(newest, mayBeEmpty); err != nil {
		return nil, 0, fault.FromDataDirError(err)
	}
	if len(list) > 0 {
		dropped, err := store.DropSuperseded(list[0].Index, list[0].Term)
		if err != nil {
			return nil, 0, fault.FromDataDirError(err)
		}
		if dropped {
			log.Warn("dropped the log because the newest snapshot supersedes it")
		}
	}
	first, err := store.FirstIndex()
	switch {
	case err != nil:
		return nil, 0, fault.FromDataDirError(err)
	case first == 0:
		return list, newest, nil
	case newest < first-1:
		return nil, 0, &fault.Error{Kind: fault.Disk, Err: datadir.MarkDamaged(fmt.Errorf("the log begins at entry %d and no snapshot reaches it", first))}
	}
	return list, first - 1, nil
}

// LoadNewestState restores the state from the newest readable snapshot after which the log has no
// missing entries, as a master does when it starts. If there is no such snapshot, but the log has
// all entries from the beginning, it returns an empty state machine.
func LoadNewestState(path string, store *logstore.Store, mayBeEmpty bool, newSpill func() *fsm.Spill, log *slog.Logger) (*fsm.Machine, error) {
	snaps, err := Open(path, store.RaiseFloor, raftlogger.New(log))
	if err != nil {
		return nil, &fault.Error{Kind: fault.Disk, Err: err}
	}
	snaps.env.log = log
	list, oldest, err := ReconcileWithLog(snaps, store, mayBeEmpty, log)
	if err != nil {
		return nil, err
	}
	var readErrs error
	for _, meta := range list {
		if meta.Index < oldest {
			break
		}
		_, r, err := snaps.Open(meta.ID)
		if err == nil {
			var m *fsm.Machine
			m, err = ReadState(r, newSpill())
			if err = errors.Join(err, r.Close()); err == nil {
				return m, nil
			}
		}
		readErrs = errors.Join(readErrs, fmt.Errorf("read snapshot %s: %w", meta.ID, err))
	}
	if readErrs != nil && oldest > 0 {
		return nil, &fault.Error{Kind: fault.Disk, Err: readErrs}
	}
	m := fsm.New() // the log has all entries from the beginning
	m.Spill(newSpill())
	return m, nil
}
