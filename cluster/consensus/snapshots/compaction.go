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
	CatchingUp        func() map[raft.ServerID]uint64
	OldestBackupIndex func() uint64 // returns the oldest entry that backups may still need, or 0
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
	// Raft reads the term of the entry that precedes the next entry for a follower. It finds that
	// term in a snapshot only while the snapshot is the newest, so the snapshot's last entry stays
	// in the log too.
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
	// The same limits apply to backups. Beyond them, backups continue with a new full backup.
	if index := l.OldestBackupIndex(); index > 0 && !l.LowDisk() && l.BytesSince(index) <= l.maxRetainedBytes() {
		oldest = min(oldest, index)
	}
	return oldest
}

// maxRetainedBytes is how much log is retained for a follower. A link that is faster than the load
// transfers a snapshot before the log has grown by the snapshot's size. The factor leaves time to
// create and install the snapshot.
func (l *RetainingLog) maxRetainedBytes() int64 {
	return max(2*l.Snapshots.newestBytes.Load(), 8*l.SnapshotBytes)
}
