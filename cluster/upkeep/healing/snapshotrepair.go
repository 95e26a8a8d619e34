package healing

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/consensus/replica"
	"github.com/taskraft/taskraft/cluster/consensus/snapshots"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/fsm"
)

// A master whose log is intact has met all its obligations to Raft, even if its snapshot is
// corrupt. Any other master's snapshot that connects to its log is as good as its own. The master
// therefore replaces a corrupt snapshot before Raft starts, and remains the same member. This needs
// no quorum, so two of three masters can do it at the same time.

// NoteFault makes the next start verify the snapshot, if the fatal error f may have been caused by
// it. The write has a timeout, because the disk may hang.
func (h *Healer) NoteFault(f *fault.Error) {
	if _, lost := errors.AsType[*fsm.SpillError](f); !lost && !errors.Is(f, fsm.ErrCorrupt) {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), replica.IsolationTimeout)
	defer cancel()
	if err := await.Call(ctx, func() error { return h.Dir.MarkSuspect(f.Error()) }); err != nil {
		h.Log.Warn("failed to record the damage for the next start", slog.Any("err", err))
	}
}

// RepairSnapshot replaces the snapshot that Raft would start from, if it is corrupt or missing.
// damaged is true if no other master could supply one. The start may still succeed then, if it
// reads none of the corrupt data.
func (h *Healer) RepairSnapshot(snaps *snapshots.Store, tr raft.Transport) (damaged bool, err error) {
	list, err := snaps.List()
	if err != nil {
		return false, &fault.Error{Kind: fault.Disk, Err: fmt.Errorf("list snapshots: %w", err)}
	}
	required, err := h.requiredSnapshotIndex()
	if err != nil {
		return false, fault.FromDataDirError(err)
	}
	var damage error
	switch {
	case len(list) > 0 && list[0].Index >= required:
		damage = snaps.Check(list[0], func(int) bool { return h.ctx.Err() == nil })
	case required > 0:
		damage = fmt.Errorf("the snapshot up to entry %d is missing", required)
	}
	if damage == nil {
		return false, fault.FromDataDirError(h.Dir.ClearSuspect())
	}
	h.recordDamage("snapshot", damage)
	if err := h.CheckData(list); err != nil { // another master's snapshot would hide that this data is an old copy
		return false, err
	}
	err = fetchFromAnyPeer(h.ctx, h.Peers, exportRequest{MinIndex: required}, func(header exportHeader, r io.Reader) error {
		return snaps.ReplaceAll(header.Snapshot, r, tr)
	})
	if !h.recordRepair(h.ctx, "snapshot", err) {
		h.scrubber.urgentScrubRequested.Notify()
		return true, nil
	}
	return false, fault.FromDataDirError(h.Dir.ClearSuspect())
}

// requiredSnapshotIndex returns the index that a snapshot must reach so that, together with the
// log, it covers every entry that this master has ever had.
func (h *Healer) requiredSnapshotIndex() (uint64, error) {
	floor, err := h.Store.Floor()
	log := h.Store.Stats()
	switch {
	case log.Last == 0 && floor <= 1: // the log is lost or never existed; see awaitFirstEntry
		return 0, err
	case log.Last < floor:
		return floor, err
	}
	return log.First - 1, err
}
