package cluster

import (
	"context"
	"io"
	"time"

	"github.com/taskraft/taskraft/cluster/consensus/apply"
	"github.com/taskraft/taskraft/cluster/store/archive"
	"github.com/taskraft/taskraft/cluster/store/backup"
	"github.com/taskraft/taskraft/cluster/store/erasure"
	"github.com/taskraft/taskraft/cluster/store/events"
	"github.com/taskraft/taskraft/cluster/store/output"
	"github.com/taskraft/taskraft/cluster/upkeep/history"
	"github.com/taskraft/taskraft/cluster/upkeep/membership"
	"github.com/taskraft/taskraft/cluster/upkeep/restore"
)

// Transfer transfers leadership to another master. See [handover.Transferrer.Transfer].
func (n *Node) Transfer(ctx context.Context, to string) error { return n.handover.Transfer(ctx, to) }

// HoldUpgrade stops or resumes the automatic finalization. See [membership.Coordinator.HoldUpgrade].
func (n *Node) HoldUpgrade(ctx context.Context, isHeld, dryRun bool) error {
	return n.members.HoldUpgrade(ctx, isHeld, dryRun)
}

// PlannedFinalize returns when the upgrade will be finalized. See [membership.Coordinator.PlannedFinalize].
func (n *Node) PlannedFinalize() (at time.Time, isHeld bool) { return n.members.PlannedFinalize() }

// Finalize raises the cluster's feature level. See [membership.Coordinator.Finalize].
func (n *Node) Finalize(ctx context.Context, level uint32, dryRun bool) error {
	return n.members.Finalize(ctx, level, dryRun)
}

// SetLock locks or unlocks the cluster. See [membership.Coordinator.SetLock].
func (n *Node) SetLock(ctx context.Context, locked, dryRun bool) error {
	return n.members.SetLock(ctx, locked, dryRun)
}

// Members lists the masters of the cluster. See [membership.Coordinator.Members].
func (n *Node) Members(ctx context.Context) []membership.Member { return n.members.Members(ctx) }

// AddMember admits a joining master. See [membership.Coordinator.AddMember].
func (n *Node) AddMember(ctx context.Context, j membership.Joiner) (membership.Admission, error) {
	return n.members.AddMember(ctx, j)
}

// RemoveMember calls [membership.Coordinator.RemoveMember].
func (n *Node) RemoveMember(ctx context.Context, name string) error {
	return n.members.RemoveMember(ctx, name)
}

// ForceRemoveMember calls [membership.Coordinator.ForceRemoveMember].
func (n *Node) ForceRemoveMember(ctx context.Context, name string) error {
	return n.members.ForceRemoveMember(ctx, name)
}

// Compact reclaims disk space. See [reclaim.Compactor.Compact].
func (n *Node) Compact(ctx context.Context) (before, after int64, err error) {
	return n.compactor.Compact(ctx)
}

// RestoreWith restores a backup into the cluster. See [restore.Service.RestoreWith].
func (n *Node) RestoreWith(ctx context.Context, r io.Reader, o restore.Options) (restore.Restored, error) {
	return n.restore.RestoreWith(ctx, r, o)
}

// AwaitsRestore reports whether this master rejects work until a restore. See
// [restore.Service.AwaitsRestore].
func (n *Node) AwaitsRestore() bool { return n.restore.AwaitsRestore() }

// Backup writes a backup of the state to w. See [shipping.Service.Backup].
func (n *Node) Backup(ctx context.Context, minIndex uint64, w io.Writer) (backup.Info, error) {
	return n.shipping.Backup(ctx, minIndex, w)
}

// SearchArchive calls [history.Stores.SearchArchive].
func (n *Node) SearchArchive(ctx context.Context, q archive.Query) (archive.SearchResult, error) {
	return n.history.SearchArchive(ctx, q)
}

// ArchiveStats calls [history.Stores.ArchiveStats].
func (n *Node) ArchiveStats() archive.Stats { return n.history.ArchiveStats() }

// Events opens a stream of the event log. See [history.Stores.Events].
func (n *Node) Events(from history.EventsStart, f events.Filter) (*events.Stream, error) {
	return n.history.Events(from, f)
}

// MoreEvents waits for more events in a stream. See [history.Stores.MoreEvents].
func (n *Node) MoreEvents(ctx context.Context, s *events.Stream) error {
	return n.history.MoreEvents(ctx, s)
}

// EventRange calls [history.Stores.EventRange].
func (n *Node) EventRange() (oldest, last uint64) { return n.history.EventRange() }

// EventStats calls [history.Stores.EventStats].
func (n *Node) EventStats() events.Stats { return n.history.EventStats() }

// Feed opens a client's stream of events. See [history.Stores.Feed].
func (n *Node) Feed(ctx context.Context, from history.EventsStart, f events.Filter) (*history.Feed, error) {
	return n.history.Feed(ctx, from, f)
}

// OutputReader calls [history.Stores.OutputReader].
func (n *Node) OutputReader() (*output.Reader, error) { return n.history.OutputReader() }

// OutputStats calls [history.Stores.OutputStats].
func (n *Node) OutputStats() output.Stats { return n.history.OutputStats() }

// Restore is RestoreWith without options.
func (n *Node) Restore(ctx context.Context, r io.Reader) (restore.Restored, error) {
	return n.RestoreWith(ctx, r, restore.Options{})
}

// Erased returns the set of deleted tasks.
func (n *Node) Erased() *erasure.Set { return n.applier.Erased() }

// TakeAttemptStats returns the statistics of the attempts that have finished in this master's state
// since the last call, in no particular order. It supports only one caller, which draws the
// dashboard's charts. Attempts that finished while this master was down are counted when it applies
// their entries.
func (n *Node) TakeAttemptStats() []apply.AttemptStats { return n.applier.TakeAttemptStats() }
