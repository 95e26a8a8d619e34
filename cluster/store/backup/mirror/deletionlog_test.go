package mirror

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/cluster/store/backup/chain"
	"github.com/taskraft/taskraft/cluster/store/segment"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func newEnvWithTasks(t *testing.T, tasks string) *uploadEnv {
	b := newUploadEnv(t, 0)
	copy(b.data[:], tasks)
	b.have = segment.Between(0, uint64(len(tasks)-1))
	b.passAfter(time.Second)
	return b
}

func (b *uploadEnv) deleteTask(task byte) {
	b.data[slices.Index(b.data[:], task)] = 0
	b.erase(&fsmpb.Erasure{Task: uint64(task)})
}

// eraseSteadily deletes more tasks than the state remembers, as if during one long pass.
func (b *uploadEnv) eraseSteadily() {
	for range 3 {
		b.eraseOthers(fsm.KeepErasures / 2)
		if err := b.uploader.SaveDeletions(b.Context(), State{time.Now(), b.erased, true, b.erasures}); err != nil {
			b.Fatal(err)
		}
	}
}

func (b *uploadEnv) restorePoint() fsm.Archive {
	return fsm.Archive{Erased: b.erased, Erasures: b.erasures}
}

func (b *uploadEnv) wantRestored(state fsm.Archive, want string, wantErr error) {
	b.Helper()
	to, err := restoreFakeSource(b.T, b.cfg.Repository, state)
	got := strings.ReplaceAll(string(to.data[:len(want)]), "\x00", "-")
	if got != want || !errors.Is(err, wantErr) {
		b.Errorf("after %d deletions: restored %q, %v; want %q, %v", state.Erased, got, err, want, wantErr)
	}
}

func (b *uploadEnv) deletionFiles() []chain.File {
	files, err := b.cfg.List(b.Context(), Dir("c"))
	if err != nil {
		b.Fatal(err)
	}
	files, _ = splitDeletionFiles(files)
	return files
}

func TestEveryRestorePointHasItsTasksAfterManyDeletions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newEnvWithTasks(t, "abcd")
		points := map[string]fsm.Archive{"abcd": b.restorePoint()}
		for i, remaining := range []string{"-bcd", "--cd", "---d"} {
			b.deleteTask("abc"[i])
			b.eraseSteadily()
			points[remaining] = b.restorePoint()
			b.newLeader()
			b.passAfter(time.Second)
		}
		for want, state := range points {
			b.wantRestored(state, want, nil)
		}
		if got := b.storedTasks(); got != "abcd" {
			t.Errorf("the store has %q, want only the first upload", got)
		}

		// This cluster was restored before the first deletion, and has deleted other tasks since.
		b.wantRestored(stateAfterDeletions(2*fsm.KeepErasures), "----", ErrSkipped)
	})
}

func newSpool(t *testing.T) *DeletionSpool {
	return NewDeletionSpool(filepath.Join(t.TempDir(), "deletions"))
}

// deleteDuringOutage deletes three tasks among many others, and passes the states to record. It returns a restore
// point for each remainder of the tasks.
func (b *uploadEnv) deleteDuringOutage(othersPerTask int, record func(State) error) map[string]fsm.Archive {
	points := map[string]fsm.Archive{}
	for i, remaining := range []string{"-bcd", "--cd", "---d"} {
		b.deleteTask("abc"[i])
		for range othersPerTask / (fsm.KeepErasures / 2) {
			b.eraseOthers(fsm.KeepErasures / 2)
			if err := record(State{Erased: b.erased, Erasures: b.erasures}); err != nil {
				b.Fatal(err)
			}
		}
		points[remaining] = b.restorePoint()
	}
	return points
}

func wantSpooled(t *testing.T, path string, limit int) {
	t.Helper()
	if files, _ := filepath.Glob(filepath.Join(path, "*.history")); len(files) > limit {
		t.Errorf("%d files stay in the spool, want at most %d", len(files), limit)
	}
}

func TestDeletionsOfALongOutageOutlastRestarts(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	synctest.Test(t, func(t *testing.T) {
		b := newEnvWithTasks(t, "abcd")
		path := filepath.Join(t.TempDir(), "deletions")
		points := b.deleteDuringOutage(400_000, func(s State) error { return NewDeletionSpool(path).Record(t.Context(), s) })
		b.uploader = NewUploader(b.cfg, "c", NewDeletionSpool(path), new(chain.Counters), discardLogger, &b.fakeSource)
		b.passAfter(time.Second)
		for want, state := range points {
			b.wantRestored(state, want, nil)
		}
		b.passAfter(time.Second)
		wantSpooled(t, path, 0)
	})
}

func TestFollowerSavesTheDeletionsThatTheLeaderHasMissed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newEnvWithTasks(t, "abcd")
		paths := []string{filepath.Join(t.TempDir(), "deletions"), filepath.Join(t.TempDir(), "deletions")}
		followers := []*DeletionSpool{NewDeletionSpool(paths[0]), NewDeletionSpool(paths[1])}
		points := b.deleteDuringOutage(100_000, func(s State) error {
			return errors.Join(followers[0].Record(t.Context(), s), followers[1].Record(t.Context(), s))
		})
		b.newLeader()
		b.passAfter(time.Second)
		var stored []int
		for i, spool := range followers {
			if err := spool.Drain(t.Context(), b.cfg.Repository, "c", State{time.Now(), b.erased, true, b.erasures}); err != nil {
				t.Fatal(err)
			}
			wantSpooled(t, paths[i], 0)
			stored = append(stored, len(b.deletionFiles()))
		}
		if stored[0] != stored[1] {
			t.Errorf("the second follower has raised the number of files from %d to %d", stored[0], stored[1])
		}
		for range 2 {
			for want, state := range points {
				b.wantRestored(state, want, nil)
			}
			b.passAfter(listInterval)
		}
	})
}

func TestForgottenDeletionsArePurgedAndThenDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newEnvWithTasks(t, "abcd")
		first := b.fullBackup()
		b.deleteTask('b')
		b.eraseSteadily()
		b.fullBackup()
		b.newLeader()
		b.expire(first)
		if got := b.storedTasks(); got != "a-cd" {
			t.Errorf("the store has %q, want a-cd", got)
		}
		b.passAfter(maxFileAge)
		b.passAfter(b.cfg.Retention)
		if files := b.deletionFiles(); len(files) != 2 {
			t.Errorf("%d files of deletions are left, want the two that the state remembers", len(files))
		}
		b.wantRestored(b.restorePoint(), "a-cd", nil)
	})
}

func TestCopiesBetweenDeletionGapsAreRetained(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newEnvWithTasks(t, "abcd")
		points := map[string]fsm.Archive{}
		for i, remaining := range []string{"-bcd", "--cd", "---d"} {
			b.deleteTask("abc"[i])
			b.eraseOthers(2 * fsm.KeepErasures)
			b.passAfter(b.cfg.Retention / 4)
			points[remaining] = b.restorePoint()
		}
		for want, state := range points {
			b.wantRestored(state, want, nil)
		}
		b.passAfter(b.cfg.Retention * 3 / 4)
		if got := b.storedTasks(); got != "--cd---d" && got != "---d--cd" {
			t.Errorf("the store has %q, want the two copies that restore points need", got)
		}
	})
}

func TestHistoryIsUploadedAgainIfDeletionsAreLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newEnvWithTasks(t, "abcd")
		b.deleteTask('b')
		b.eraseSteadily()
		if err := b.cfg.Remove(t.Context(), b.deletionFiles()[0]); err != nil {
			t.Fatal(err)
		}
		b.wantRestored(b.restorePoint(), "----", ErrSkipped)
		b.passAfter(listInterval)
		b.wantRestored(b.restorePoint(), "a-cd", nil)
	})
}

func TestErasureMatchesOnlyRecordsArchivedBeforeIt(t *testing.T) {
	d := newDeletionSet()
	d.add(&fsmpb.Erasure{Queue: fsm.EveryQueue, Counts: []uint64{2, 2}})
	d.add(&fsmpb.Erasure{Task: 7, Counts: []uint64{5, 5}})
	d.add(&fsmpb.Erasure{Queue: "q", LastTask: 20, Counts: []uint64{8, 9}})
	for item, want := range map[segment.Item]bool{
		{Task: 1, Queue: "other", Number: 2}:                                true,
		{Task: 2, Queue: "other", Number: 3}:                                false,
		{Task: 7, Queue: "other", Series: int(fsm.SeriesFailed), Number: 5}: true,
		{Task: 7, Queue: "other", Series: int(fsm.SeriesFailed), Number: 6}: false, // archived again after its retry
		{Task: 7, Queue: "other"}:                                           false, // an event
		{Task: 10, Queue: "q", Number: 8}:                                   true,
		{Task: 11, Queue: "q", Number: 9}:                                   false, // moved into the queue later
		{Task: 12, Queue: "q"}:                                              true,
		{Task: 21, Queue: "q"}:                                              false,
	} {
		if got := d.isErased(item); got != want {
			t.Errorf("%+v: got %v, want %v", item, got, want)
		}
	}
}
