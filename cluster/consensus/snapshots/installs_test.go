package snapshots

import (
	"testing"
	"time"

	"github.com/taskraft/taskraft/cluster/fault"
)

// Repeated snapshots without progress stop the node, but any number of delayed duplicates does not.
func TestSnapshotsWithoutProgressStopNode(t *testing.T) {
	type step struct {
		after   time.Duration
		applied uint64
	}
	for _, tt := range []struct {
		name  string
		steps []step
		ends  bool
	}{
		{"late copies, all at once", []step{{0, 9}, {0, 9}, {time.Second, 9}, {time.Second, 9}, {time.Second, 9}}, false},
		{"two, far apart", []step{{0, 9}, {minStallDuration, 9}}, false},
		{"an hour apart", []step{{0, 9}, {time.Hour, 9}, {time.Hour, 9}, {time.Hour, 9}}, false},
		{"with progress between", []step{{0, 9}, {minStallDuration, 10}, {minStallDuration, 11}, {minStallDuration, 12}, {0, 12}}, false},
		{"for ever", []step{{0, 9}, {minStallDuration / 2, 9}, {minStallDuration / 2, 9}}, true},
		{"for ever after progress", []step{{0, 9}, {0, 9}, {time.Hour, 10}, {minStallDuration / 2, 10}, {minStallDuration / 2, 10}}, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			ended := 0
			i := &Installs{Fatal: func(*fault.Error) { ended++ }}
			now := time.Now()
			for _, s := range tt.steps {
				now = now.Add(s.after)
				i.recordRejection(8, s.applied, now)
			}
			if (ended > 0) != tt.ends || ended > 1 {
				t.Errorf("ended %d times, want an end: %v", ended, tt.ends)
			}
		})
	}
}
