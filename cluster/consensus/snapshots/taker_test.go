package snapshots

import (
	"fmt"
	"testing"

	"github.com/hashicorp/raft"
)

func TestLargeStatesAreWrittenLessOften(t *testing.T) {
	for size, want := range map[int64]int64{0: 50, 16: 50, 33: 99, 50: 150, 133: 399, 134: 400, 1 << 40: 400} {
		if got := scaleThreshold(100, size); got != want {
			t.Errorf("after a snapshot of %d bytes the next comes with %d of log, want %d", size, got, want)
		}
	}
	dir := t.TempDir()
	s := openTestStore(t, dir)
	if got := s.NewestBytes(); got != 0 {
		t.Errorf("without a snapshot its size is %d", got)
	}
	for i, size := range []int{20, 30, 10} {
		sink := createSnapshot(t, s, uint64(i+1))
		if _, err := sink.Write(make([]byte, size)); err != nil {
			t.Fatal(err)
		}
		if err := sink.Close(); err != nil {
			t.Fatal(err)
		}
		for _, s := range []*Store{s, openTestStore(t, dir)} {
			if got := s.NewestBytes(); got != int64(size) {
				t.Errorf("the newest snapshot has %d bytes, want %d", got, size)
			}
		}
	}
}

// Members write their snapshots at different sizes of the log.
func TestSnapshotsAreStaggered(t *testing.T) {
	var members []raft.Server
	for i := range 7 {
		members = append(members, raft.Server{ID: raft.ServerID(fmt.Sprint("n", i))})
	}
	for i, want := range []int64{800, 700, 600, 500, 400, 400, 400} {
		if got := staggerThreshold(800, members, members[i].ID); got != want {
			t.Errorf("member %d: after %d bytes, want %d", i, got, want)
		}
	}
	if got := staggerThreshold(800, members, "stranger"); got != 800 {
		t.Errorf("no member: after %d bytes, want 800", got)
	}
}

func TestWhichSnapshotsAreDeferred(t *testing.T) {
	for name, tt := range map[string]struct {
		grown            int64
		local, low, want bool
	}{
		"busy":                  {grown: 100, local: true, want: true},
		"just after a snapshot": {grown: -1, local: true, want: true},
		"quiet":                 {grown: 99, local: true},
		"quiet, but whole":      {want: true},
		"busy, on a low disk":   {grown: 100, low: true},
	} {
		s := NewTaker(Config{Bytes: 100 * quietLogGrowthSeconds, Local: new(LocalWriter), LowDisk: func() bool { return tt.low }})
		s.Local.lastWasLocal.Store(tt.local)
		if s.canPostponeSnapshot(tt.grown) != tt.want {
			t.Errorf("%s: put off: %t", name, !tt.want)
		}
	}
}
