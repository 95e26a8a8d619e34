package snapshots

import (
	"log/slog"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/store/logstore"
)

// RetainingLog is the log store as Raft sees it. When Raft compacts the log, RetainingLog retains
// the entries that a follower needs after the snapshot that it is receiving. Without them, a
// follower whose transfer outlasts the leader's next snapshot would be sent one snapshot after
// another, for as long as the load lasts.
type RetainingLog struct {
	*logstore.Store
	CatchingUp func() map[raft.ServerID]uint64
	// OldestBackupIndex returns the lowest log index that continuous backups may still need, or 0
	// if they need none.
	OldestBackupIndex func() uint64
	Snapshots         *Store
	SnapshotBytes     int64
	LowDisk           func() bool
	Log               *slog.Logger
}

// DeleteRange implements raft.LogStore. Only compaction deletes a range that ends before the log does.
func (l *RetainingLog) DeleteRange(lo, hi uint64) error {
	last, err := l.LastIndex()
	if err != nil {
		return err
	}
	if hi < last {
		hi = min(hi, l.oldestNeeded(hi)-1)
	}
	return l.Store.DeleteRange(lo, hi)
}

// oldestNeeded returns the first entry that a compaction up to hi must keep.
func (l *RetainingLog) oldestNeeded(hi uint64) uint64 {
	// Keep the last entry of the newest snapshot in the log too. To send entries to a follower,
	// Raft needs the term of the entry before them. It can take that term from a snapshot, but only
	// until a newer snapshot exists.
	oldest := max(l.Snapshots.newestIndex.Load(), 1)
	for id, index := range l.CatchingUp() {
		if index > hi {
			continue
		}
		bytes := l.BytesSince(index)
		attrs := []any{slog.String("peer", string(id)), slog.Uint64("index", index), slog.Int64("bytes", bytes)}
		switch {
		case l.LowDisk():
			l.Log.Warn("follower needs another snapshot: disk space is too low to keep the log for it", attrs...)
		case bytes > l.maxRetainedBytes():
			l.Log.Warn("follower needs another snapshot: it receives data more slowly than the log grows", attrs...)
		default:
			l.Log.Info("log kept for a follower that is catching up", attrs...)
			oldest = min(oldest, index)
		}
	}
	// Also keep the entries that backups still need, unless disk space is low or the entries exceed
	// maxRetainedBytes. If the entries are deleted, backups continue with a new full backup.
	if index := l.OldestBackupIndex(); index > 0 && !l.LowDisk() && l.BytesSince(index) <= l.maxRetainedBytes() {
		oldest = min(oldest, index)
	}
	return oldest
}

// maxRetainedBytes returns the most log that is retained for a follower that is receiving a
// snapshot. If the follower receives data faster than the log grows, the transfer ends before the
// log has grown by the snapshot's size. The limit is at least twice that size, which leaves time to
// create and install the snapshot.
func (l *RetainingLog) maxRetainedBytes() int64 {
	return max(2*l.Snapshots.newestBytes.Load(), 8*l.SnapshotBytes)
}
