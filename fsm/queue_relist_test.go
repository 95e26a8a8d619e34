package fsm

import (
	"slices"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// TestRelistingIsSpreadOverEntries checks that a change of retention takes several entries, and
// that retention removes no protected record during that time.
func TestRelistingIsSpreadOverEntries(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	const n = 30_000
	w := newWorkflowTest(t)
	batch := w.do(openBatchCmd(&fsmpb.BatchSpec{KeepResults: Hour})).Batch
	for at := uint64(0); at < n; at += MaxBatch {
		w.do(stageCmd(&fsmpb.StageBatch{Batch: batch, Offset: at, Tasks: slices.Repeat([]*fsmpb.TaskSpec{{Deadline: Second}}, MaxBatch)}))
	}
	w.do(commitCmd(batch, n, 0))
	w.advance(Second)
	spread := func(commands ...*fsmpb.Command) {
		t.Helper()
		w.apply(commands...)
		if w.m.TaskAccesses() > n/2 || !w.m.HasPendingWork() {
			t.Fatalf("one entry has touched %d of %d records (S36)", w.m.TaskAccesses(), n)
		}
		checkMachine(t, w.m)
	}
	dead := func(want int64) {
		t.Helper()
		w.advance(0)
		if w.m.Queue(DefaultQueue).Counts[Dead] != want {
			t.Fatalf("%d dead letters, want %d", w.m.Queue(DefaultQueue).Counts[Dead], want)
		}
	}
	settings := func(s *fsmpb.QueueSettings) *fsmpb.Command { return queueCmd(&fsmpb.SetQueue{Settings: s}) }
	w.now += Hour
	spread(tickCmd()) // the results expire
	dead(n)
	spread(settings(&fsmpb.QueueSettings{RetainDead: new(int64(Second))}), settings(&fsmpb.QueueSettings{RetainDead: new(int64(9 * Hour))}))
	dead(n)
	spread(retryCmd(1, 2), settings(&fsmpb.QueueSettings{RetainDeadCount: new(uint64(0))}), killCmd("", 1, 2)) // the batch pins its tasks again
	dead(n)
	w.now += Hour
	dead(0)
}

// TestLongerRetentionReachesFinishedTasks checks that a longer period is applied to a queue's
// finished tasks over several entries, both when it is set and at the upgrade to level 7.
func TestLongerRetentionReachesFinishedTasks(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	const n = 20_000
	longer := queueCmd(&fsmpb.SetQueue{Settings: &fsmpb.QueueSettings{Retain: new(int64(48 * Hour))}})
	for _, level := range []uint32{6, Level} {
		w := newTestMachine(t)
		w.apply(memberCmd(&fsmpb.SetMember{Name: "n1", Level: Level}), finalizeCmd(level))
		for range n / MaxBatch {
			w.do(cancelCmd("", w.do(submitCmd(slices.Repeat([]*fsmpb.TaskSpec{{}}, MaxBatch)...)).IDs...))
		}
		own := w.do(submitCmd(&fsmpb.TaskSpec{Retain: new(int64(Hour))})).IDs[0]
		w.do(cancelCmd("", own))
		packAll(w.m)
		w.do(longer)
		if level < Level {
			w.do(finalizeCmd(Level))
		}
		if !w.m.HasPendingWork() {
			t.Fatalf("level %d: one entry has moved all %d records (S36)", level, n)
		}
		checkMachine(t, w.m)
		w.advance(47 * Hour)
		if left, _ := w.m.Task(own); w.m.FinishedTasks() != n || left != nil {
			t.Errorf("level %d: after 47 hours there are %d records, want all but the one with its own period", level, w.m.FinishedTasks())
		}
		w.advance(Hour)
		if w.m.FinishedTasks() != 0 {
			t.Errorf("level %d: after 48 hours there are %d records", level, w.m.FinishedTasks())
		}
	}
}

// TestLongerRetentionWarnsBeforeFinalize checks the warning below level 7, where a longer period
// keeps existing tasks out of the archive without retaining them any longer.
func TestLongerRetentionWarnsBeforeFinalize(t *testing.T) {
	longer := &fsmpb.SetQueue{Settings: &fsmpb.QueueSettings{Retain: new(int64(90 * 24 * Hour))}}
	for level, want := range map[uint32]bool{6: true, Level: false} {
		w := newTestMachine(t)
		w.apply(memberCmd(&fsmpb.SetMember{Name: "n1", Level: Level}), finalizeCmd(level))
		w.apply(archiveCmd(DefaultArchiveFor), submitCmd(&fsmpb.TaskSpec{}))
		if got := w.m.ShorteningsOfQueue(longer); (len(got) > 0) != want {
			t.Errorf("level %d: %+v", level, got)
		}
	}
}
