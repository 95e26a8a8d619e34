package mirror

import (
	"errors"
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

func TestDeletionsDuringAnOutageAreSavedByTheNextLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newEnvWithTasks(t, "abcd")
		var nextLeader, follower DeletionBuffer
		points := map[string]fsm.Archive{}
		for i, remaining := range []string{"-bcd", "--cd", "---d"} {
			b.deleteTask("abc"[i])
			for range 3 {
				b.eraseOthers(fsm.KeepErasures / 2)
				nextLeader.Record(State{Erased: b.erased, Erasures: b.erasures})
				follower.Record(State{Erased: b.erased, Erasures: b.erasures})
			}
			points[remaining] = b.restorePoint()
		}
		b.uploader = NewUploader(b.cfg, "c", &nextLeader, new(chain.Counters), discardLogger, &b.fakeSource)
		b.passAfter(time.Second)
		for want, state := range points {
			b.wantRestored(state, want, nil)
		}
		b.passAfter(time.Second)
		if err := follower.Trim(t.Context(), b.cfg.Repository, "c"); err != nil {
			t.Fatal(err)
		}
		follower.Record(State{Erased: b.erased, Erasures: b.erasures})
		for _, buffer := range []*DeletionBuffer{&nextLeader, &follower} {
			if n := len(buffer.buffered.Erasures); n != fsm.KeepErasures {
				t.Errorf("%d erasures stay in memory", n)
			}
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
