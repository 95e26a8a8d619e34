package snapshots

import (
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/store/logstore"
)

func TestRetainedLogIsBounded(t *testing.T) {
	store, err := logstore.Open(logstore.Config{Path: filepath.Join(t.TempDir(), "raft.db"), Logger: discardLogger})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	for i := range uint64(20) {
		if err := store.StoreLog(&raft.Log{Index: i + 1, Term: 1, Data: make([]byte, 8<<10)}); err != nil {
			t.Fatal(err)
		}
	}
	for _, tt := range []struct {
		name                    string
		needs                   uint64
		snapshotBytes, snapshot int64
		lowDisk                 bool
		want                    uint64
	}{
		{"within the limit", 5, 1 << 20, 0, false, 5},
		{"beyond the limit", 5, 1 << 10, 0, false, 15},
		{"a large snapshot raises the limit", 5, 1 << 10, 1 << 20, false, 5},
		{"a low disk", 5, 1 << 20, 0, true, 15},
		{"ahead of the compaction", 18, 1 << 20, 0, false, 15},
	} {
		l := &RetainingLog{
			Store: store, Snapshots: new(Store), SnapshotBytes: tt.snapshotBytes, Log: discardLogger,
			LowDisk: func() bool { return tt.lowDisk }, OldestBackupIndex: func() uint64 { return 0 },
			CatchingUp: func() map[raft.ServerID]uint64 { return map[raft.ServerID]uint64{"n2": tt.needs} },
		}
		l.Snapshots.newestIndex.Store(15)
		l.Snapshots.newestBytes.Store(tt.snapshot)
		if got := l.oldestNeeded(15); got != tt.want {
			t.Errorf("%s: the log is kept from entry %d, want %d", tt.name, got, tt.want)
		}
	}
}
