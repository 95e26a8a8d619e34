package fsm

import (
	"slices"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// A change of what is kept takes several entries, and retention removes nothing that it protects meanwhile.
func TestRelistingIsSpreadOverEntries(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	const n = 30_000
	w := newFlows(t)
	batch := w.do(openBatchCmd(&fsmpb.BatchSpec{KeepResults: Hour})).Batch
	for at := uint64(0); at < n; at += MaxBatch {
		w.do(stageCmd(&fsmpb.StageBatch{Batch: batch, Offset: at, Tasks: slices.Repeat([]*fsmpb.TaskSpec{{Deadline: Second}}, MaxBatch)}))
	}
	w.do(commitCmd(batch, n, 0))
	w.advance(Second)
	spread := func(commands ...*fsmpb.Command) {
		t.Helper()
		if w.apply(commands...); w.m.Touched() > n/2 || !w.m.HasUnfinished() {
			t.Fatalf("one entry has touched %d of %d records (S36)", w.m.Touched(), n)
		}
		check(t, w.m)
	}
	dead := func(want int64) {
		t.Helper()
		if w.advance(0); w.m.Queue(DefaultQueue).Counts[Dead] != want {
			t.Fatalf("%d dead letters, want %d", w.m.Queue(DefaultQueue).Counts[Dead], want)
		}
	}
	settings := func(s *fsmpb.QueueSettings) *fsmpb.Command { return queueCmd(&fsmpb.SetQueue{Settings: s}) }
	w.now += Hour
	spread(tickCmd()) // the results expire
	dead(n)
	spread(settings(&fsmpb.QueueSettings{RetainDead: new(int64(Second))}), settings(&fsmpb.QueueSettings{RetainDead: new(int64(9 * Hour))}))
	dead(n)
	spread(retryCmd(1, 2), settings(&fsmpb.QueueSettings{RetainDeadCount: new(uint64(0))}), killCmd("", 1, 2)) // the batch holds them again
	dead(n)
	w.now += Hour
	dead(0)
}
