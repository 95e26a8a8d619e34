package archive

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func TestFiltersMatchSameTasksAsStateMachine(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		dir := t.TempDir()
		a := w.open(w.config(dir))
		var middle int64
		for round := range 6 {
			w.runTasks("fast", 1000, 300)
			w.runTasks("slow", 150, 20)
			if round == 2 {
				middle = time.Now().UnixNano()
			}
		}
		dead, _ := w.m.Task(5)
		filters := []*fsmpb.TaskFilter{
			{},
			{Queue: "slow"},
			{Queue: "none"},
			{Kind: "kind1", Queue: "fast"},
			{Worker: dead.LastWorker()},
			{Group: dead.DeadGroup()},
			{States: []uint32{uint32(fsm.Dead)}},
			{States: []uint32{uint32(fsm.Ready)}},
			{Since: middle},
			{Until: middle, Queue: "slow"},
			{First: 1020, Last: 2050},
			{Labels: []*fsmpb.Label{{Key: "order", Value: "7"}}},
		}
		var want [][]uint64
		for _, f := range filters {
			var ids []uint64
			for task := range w.m.Find(f, 0) {
				ids = append(ids, task.ID)
			}
			want = append(want, ids)
		}
		// The id that the group had below feature level 7 selects the errors with any status code.
		var withAnyStatus []uint64
		for task := range w.m.Find(&fsmpb.TaskFilter{Queue: dead.Queue, Kind: dead.Kind, States: []uint32{uint32(fsm.Dead)}}, 0) {
			withAnyStatus = append(withAnyStatus, task.ID)
		}
		filters = append(filters, &fsmpb.TaskFilter{Group: dead.DeadGroupWithoutStatus()})
		want = append(want, withAnyStatus)
		check := func(when string, a *Archive) {
			t.Helper()
			for i, f := range filters {
				got, incomplete := findAll(t, a, Query{Filter: f, Limit: 777})
				if !slices.Equal(got, want[i]) || incomplete {
					t.Errorf("%s, %v: %d tasks, want %d; incomplete: %v", when, f, len(got), len(want[i]), incomplete)
				}
			}
			found, err := a.Search(t.Context(), Query{Low: 5, High: 5, Limit: 1})
			if err != nil || len(found.Records) != 1 {
				t.Fatalf("%s: %v, %v", when, found, err)
			}
			got := found.Records[0]
			if diff := cmp.Diff([]any{dead.Payload, dead.Options, dead.Ended, dead.ResultFields, dead.Extras.Labels},
				[]any{got.Payload, got.Options, got.Ended, got.ResultFields, got.Extras.Labels}); diff != "" {
				t.Errorf("%s (-table +archive):\n%s", when, diff)
			}
		}
		w.setRetainCount("fast", 2000) // the queues' ids interleave in the files
		w.setRetainCount("slow", 0)
		time.Sleep(2 * time.Hour)
		w.setRetainCount("fast", 0)
		check("at once", a)
		a.Close()
		check("after a restart", w.open(w.config(dir)))
		copied, err := OpenReadOnly(dir)
		if err != nil {
			t.Fatal(err)
		}
		check("read only", copied)
	})
}

func TestTimedOutSearchCanResume(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		a := w.open(w.config(t.TempDir()))
		w.setRetainCount("q", 0)
		w.runTasks("q", 4000, 200)
		q := Query{High: 4000, Limit: 10, For: time.Second, Match: func(task *fsm.Task) bool {
			time.Sleep(time.Millisecond)
			return task.ID == 3
		}}
		if found, err := a.Search(t.Context(), q); err != nil || !found.TimedOut || found.Low <= 3 || found.Low > 4000 {
			t.Errorf("%+v, %v", found, err)
		}
		if ids, _ := findAll(t, a, q); !slices.Equal(ids, []uint64{3}) {
			t.Errorf("found %v", ids)
		}
	})
}

func TestReplayAfterCrashRestoresLostRecords(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		dir, crashed := t.TempDir(), t.TempDir()
		a := w.open(w.config(dir))
		w.setRetainCount("q", 0)
		w.runTasks("q", 3000, 300)
		mustFlush(t, a)
		if err := os.CopyFS(crashed, os.DirFS(dir)); err != nil {
			t.Fatal(err)
		}
		for _, path := range archivePaths(t, crashed) {
			editFile(t, path, func(b []byte) []byte { return b[:len(b)*2/3] })
		}
		again := Open(w.config(crashed))
		defer again.Close()
		for _, record := range w.log {
			record(again)
		}
		wantTaskCount(t, again, 3000)
		if s := again.Stats(); s.Tasks != [...]uint64{2400, 600, 0} {
			t.Errorf("records were stored twice: %+v", s)
		}
	})
}

func TestMissingRecordsAreFetched(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		first := w.open(w.config(t.TempDir()))
		w.setRetainCount("q", 0)
		w.runTasks("q", 2000, 300)
		w.runTasks("q", 2, 700<<10) // too large for a single call
		cfg := w.config(t.TempDir())
		link := &flakyPeer{Archive: first}
		link.down.Store(true)
		cfg.Peers = link.peers
		second := w.open(cfg)
		time.Sleep(time.Minute)
		if _, incomplete := findAll(t, second, Query{}); !incomplete || second.Stats().Missing != 2002 || second.Backfill().Done {
			t.Fatalf("a new master does not say what it lacks: %+v", second.Stats())
		}
		link.down.Store(false)
		w.runTasks("q", 500, 300)
		time.Sleep(2 * time.Second)
		wantTaskCount(t, second, 2502)
		if !second.Backfill().Done {
			t.Errorf("the copy is %+v", second.Backfill())
		}
	})
}

func TestCorruptionIsDetectedAndRepaired(t *testing.T) {
	for name, at := range map[string]func(size int) int{
		"header": func(int) int { return 3 }, "filter": func(int) int { return 90 }, "records": func(size int) int { return size / 2 },
		"directory": func(size int) int { return size - 130 }, "end": func(size int) int { return size - 1 },
	} {
		t.Run(name, func(t *testing.T) {
			withTestEnv(t, func(t *testing.T, w *testEnv) {
				good, cfg := w.open(w.config(t.TempDir())), w.config(t.TempDir())
				cfg.Peers, cfg.VerifyInterval = staticPeers(good), 2*time.Hour
				var reported atomic.Bool
				cfg.OnCorruption = func(string, error) { reported.Store(true) }
				a := w.open(cfg)
				w.setRetainCount("q", 0)
				w.runTasks("q", 3000, 300)
				time.Sleep(70 * time.Minute)
				editFile(t, archivePaths(t, cfg.Dir)[1], func(b []byte) []byte { b[at(len(b))] ^= 4; return b })
				time.Sleep(2 * time.Hour)
				wantTaskCount(t, a, 3000)
				if name == "records" && !reported.Load() {
					t.Error("the damage was not reported")
				}
			})
		})
	}
}

func TestDeletedTasksAreRemovedFromFiles(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		cfg := w.config(t.TempDir())
		a := w.open(cfg)
		w.setRetainCount("q", 0)
		w.setRetainCount("gone", 0)
		w.runTasks("q", 100, 30)
		w.runTasks("gone", 50, 30)
		w.erase(7, 10)
		w.apply(&fsmpb.Command{Kind: &fsmpb.Command_DeleteQueue{DeleteQueue: &fsmpb.DeleteQueue{Queue: "gone", Archived: true}}})
		w.setRetainCount("gone", 0)
		w.runTasks("gone", 5, 30) // in a new queue with the same name
		seen := 0
		findAll(t, a, Query{Match: func(*fsm.Task) bool { seen++; return false }})
		if seen != 103 {
			t.Errorf("Match sees %d tasks, so the output of deleted ones would stay", seen)
		}
		wantTaskCount(t, a, 103)
		time.Sleep(2 * time.Hour)
		wantTaskCount(t, a, 103)
		onDisk, err := OpenReadOnly(cfg.Dir)
		if err != nil {
			t.Fatal(err)
		}
		if ids, _ := findAll(t, onDisk, Query{}); len(ids) != 103 || slices.Contains(ids, 7) {
			t.Errorf("%d tasks are on disk: %v", len(ids), ids)
		}
	})
}

func TestTasksExpire(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		cfg := w.config(t.TempDir())
		var current atomic.Bool
		cfg.IsCurrent = current.Load
		a := w.open(cfg)
		w.setArchiveRetention(3 * fsm.Hour)
		w.setRetainCount("q", 0)
		w.runTasks("q", 100, 30)
		time.Sleep(2 * time.Hour)
		w.runTasks("q", 10, 30)
		wantTaskCount(t, a, 110)
		time.Sleep(90 * time.Minute)
		wantTaskCount(t, a, 10)
		if n := len(archivePaths(t, cfg.Dir)); n != 4 {
			t.Errorf("%d files: a table that may be out of date has had some removed", n)
		}
		current.Store(true)
		time.Sleep(time.Minute)
		if n := len(archivePaths(t, cfg.Dir)); n != 2 {
			t.Errorf("%d files, want the 2 newer ones", n)
		}
		w.setArchiveRetention(0)
		time.Sleep(time.Minute)
		wantTaskCount(t, a, 0)
		if len(archivePaths(t, cfg.Dir)) > 0 {
			t.Error("files are left of an archive that is off")
		}
	})
}

func TestSucceededTasksAreEvictedFirst(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		large, cfg := w.open(w.config(t.TempDir())), w.config(t.TempDir())
		var full atomic.Bool
		cfg.Bytes, cfg.Peers = 2<<20, staticPeers(large)
		cfg.Space = func(int64) (int64, int64, error) {
			if full.Load() {
				return 1 << 40, 1 << 20, nil
			}
			return 1 << 40, 1 << 30, nil
		}
		a := w.open(cfg)
		w.setRetainCount("q", 0)
		w.runTasks("q", 6000, 1000)
		time.Sleep(5 * time.Minute)
		ids, incomplete := findAll(t, a, Query{})
		if s := a.Stats(); s.Bytes > cfg.Bytes || s.Tasks[fsm.SeriesFailed] != 1200 || s.Tasks[fsm.SeriesSucceeded] > 2800 || len(ids) != 6000 || incomplete || !s.LostAt.IsZero() {
			t.Errorf("%+v; incomplete: %v", s, incomplete)
		}
		full.Store(true)
		w.runTasks("q", 10, 10)
		time.Sleep(5 * time.Minute)
		if s := a.Stats(); s.Bytes > 1<<20 || s.Bytes < 1<<19 || s.LostAt.IsZero() {
			t.Errorf("on a full disk: %+v", s)
		}
		full.Store(false)
		time.Sleep(5 * time.Minute)
		if s := a.Stats(); s.Err != nil || s.Tasks[fsm.SeriesFailed] != 1202 || s.Bytes > cfg.Bytes || s.Bytes <= 1<<20 || s.Missing != 0 {
			t.Errorf("with room again: %+v", s)
		}
	})
}

func TestBurstFromOneEntryIsNotDropped(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		cfg, slow := w.config(t.TempDir()), make(chan struct{})
		cfg.BeforeWrite = func() error { <-slow; return nil }
		a := w.open(cfg)
		w.runTasks("q", 500, 64<<10)
		w.setRetainCount("q", 0)
		if !a.IsBehind() || a.Stats().Dropped != 0 {
			t.Errorf("behind: %v, %+v", a.IsBehind(), a.Stats())
		}
		time.Sleep(stallTimeout)
		if a.IsBehind() {
			t.Error("ticks would wait for a writer that has stalled")
		}
		close(slow)
		mustFlush(t, a)
		wantTaskCount(t, a, 500)
	})
}

func mustFlush(t *testing.T, a *Archive) {
	t.Helper()
	if err := a.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// Each write takes longer than stallTimeout, and all writes together take far longer than
// HangTimeout.
func TestSlowDiskLosesNothing(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		cfg := w.config(t.TempDir())
		var slow atomic.Bool
		slow.Store(true)
		cfg.BeforeWrite = func() error {
			if slow.Load() {
				time.Sleep(2 * stallTimeout)
			}
			return nil
		}
		a := w.open(cfg)
		w.setRetainCount("q", 0)
		w.runTasks("q", 300, 64<<10)
		time.Sleep(stallTimeout + time.Second)
		w.runTasks("q", 300, 64<<10)
		start := time.Now()
		mustFlush(t, a)
		if took := time.Since(start); took < cfg.HangTimeout {
			t.Errorf("the flush has taken only %v", took)
		}
		slow.Store(false)
		if s := a.Stats(); s.Dropped > 0 || s.Bytes == 0 || a.IsBehind() {
			t.Errorf("after the flush: %+v", s)
		}
		wantTaskCount(t, a, 600)
	})
}

func TestRecoversFromHungOrFailingDisk(t *testing.T) {
	for _, hangs := range []bool{true, false} {
		withTestEnv(t, func(t *testing.T, w *testEnv) {
			good, cfg := w.open(w.config(t.TempDir())), w.config(t.TempDir())
			var logged bytes.Buffer
			cfg.Logger = slog.New(slog.NewTextHandler(&logged, nil))
			cfg.HangTimeout = 0
			broken, repair := context.WithCancel(context.Background())
			cfg.Peers, cfg.BeforeWrite = staticPeers(good), func() error {
				if hangs {
					<-broken.Done()
				} else if broken.Err() == nil {
					return errors.New("input/output error")
				}
				return nil
			}
			a := w.open(cfg)
			w.setRetainCount("q", 0)
			start := time.Now()
			w.runTasks("q", 600, 60<<10)
			if took := time.Since(start); took > time.Second {
				t.Errorf("the entries waited for %v", took)
			}
			time.Sleep(time.Minute)
			if a.Flush(t.Context()) == nil {
				t.Errorf("hangs %v: the flush has succeeded", hangs)
			}
			s := a.Stats()
			if s.Err == nil || s.Missing == 0 || s.Missing != s.Dropped || s.Tasks[fsm.SeriesFailed] != 120 || s.Tasks[fsm.SeriesSucceeded]+s.Missing != 480 {
				t.Errorf("hangs %v: %+v", hangs, s)
			}
			repair()
			time.Sleep(5 * time.Minute)
			synctest.Wait()
			wantTaskCount(t, a, 600)
			if a.Stats().Err != nil {
				t.Errorf("hangs %v: still %v", hangs, a.Stats().Err)
			}
			if bytes.Count(logged.Bytes(), []byte("tasks not archived")) != 1 {
				t.Errorf("hangs %v: want one warning about the dropped tasks in\n%s", hangs, &logged)
			}
		})
	}
}

func TestLostArchiveOfTheOnlyMasterIsReported(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		w.setRetainCount("q", 0)
		w.runTasks("q", 10, 10)
		a := w.open(w.config(t.TempDir() + "/new")) // an existing directory without a ledger would excuse any loss
		w.runTasks("q", 5, 10)
		time.Sleep(time.Minute)
		wantTaskCount(t, a, 5)
		if a.Stats().LostAt.IsZero() {
			t.Error("the loss passes for expiry")
		}
	})
}

func TestReenablingArchiveRestoresNoRecords(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		cfg := w.config(t.TempDir())
		a, away := w.open(w.config(t.TempDir())), w.open(cfg)
		w.setRetainCount("q", 0)
		w.runTasks("q", 100, 30)
		away.Close()
		w.setArchiveRetention(0)
		w.setArchiveRetention(fsm.DefaultArchiveFor)
		back := w.open(cfg)
		w.runTasks("q", 10, 30)
		wantTaskCount(t, a, 10)
		wantTaskCount(t, back, 10)
		time.Sleep(2 * time.Minute)
		wantOnDisk(t, cfg.Dir, 10)
	})
}

func TestDeletionPersistsAfterStateForgetsErasure(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		cfg := w.config(t.TempDir())
		a := w.open(cfg)
		w.setRetainCount("q", 0)
		w.runTasks("q", 100, 30)
		w.erase(7)
		for range 8 {
			w.erase(slices.Repeat([]uint64{8}, fsm.KeepErasures/8)...)
			time.Sleep(cfg.PollInterval)
		}
		a.Close()
		wantTaskCount(t, w.open(cfg), 98)
	})
}

func TestFailedRewriteDoesNotBlockOtherFiles(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		cfg := w.config(t.TempDir())
		w.open(cfg)
		w.setRetainCount("q", 0)
		w.runTasks("q", 100, 30)
		time.Sleep(2 * time.Minute)
		if err := os.Mkdir(archivePaths(t, cfg.Dir)[1]+unfinishedSuffix, 0o700); err != nil {
			t.Fatal(err)
		}
		w.erase(7, 10) // one of each series
		time.Sleep(cfg.RewriteInterval)
		wantOnDisk(t, cfg.Dir, 99)
	})
}

func TestDiskErrorClearsWithoutNewRecords(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		cfg := w.config(t.TempDir())
		var broken atomic.Bool
		cfg.FileAge, cfg.BeforeWrite = time.Minute, func() error {
			if broken.Load() {
				return errors.New("input/output error")
			}
			return nil
		}
		a := w.open(cfg)
		w.setRetainCount("q", 0)
		w.runTasks("q", 10, 30)
		mustFlush(t, a)
		for _, fails := range []bool{true, false} {
			broken.Store(fails)
			time.Sleep(2 * time.Minute)
			if err := a.Stats().Err; (err != nil) != fails {
				t.Errorf("the disk fails: %v; the error is %v", fails, err)
			}
		}
		wantTaskCount(t, a, 10)
	})
}

func TestDeletedTasksDoNotCountAsMissing(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		whole, cfg := w.open(w.config(t.TempDir())), w.config(t.TempDir())
		var current atomic.Bool
		cfg.Peers = staticPeers(whole)
		cfg.IsCurrent = current.Load
		cfg.RewriteInterval = time.Hour
		behind := w.open(cfg)
		w.setRetainCount("q", 0)
		w.runTasks("q", 1, 30)
		w.archives = []*Archive{whole}
		w.runTasks("q", 1, 30)
		w.erase(1, 2)
		time.Sleep(20 * time.Minute)
		behind.ResetState(w.m.Archive(), time.Now().UnixNano())
		w.archives = append(w.archives, behind)
		w.runTasks("q", 1, 30) // the lagging master's file holds the first and third tasks
		current.Store(true)
		time.Sleep(5 * time.Minute)
		wantTaskCount(t, behind, 1)
	})
}

func TestSteadyDeletionsLeaveFewFiles(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		cfg := w.config(t.TempDir())
		a := w.open(cfg)
		w.setRetainCount("q", 0)
		for range 10 {
			w.erase(w.runTasks("q", 5, 30)[0])
			time.Sleep(12 * time.Minute)
		}
		if got := archivePaths(t, cfg.Dir); len(got) != 4 {
			t.Errorf("after two hours: %v", got)
		}
		wantTaskCount(t, a, 40)
		wantOnDisk(t, cfg.Dir, 40)
	})
}

func TestMergeDuringASearchOrACrash(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		cfg := w.config(t.TempDir())
		w.setRetainCount("q", 0)
		for range 2 {
			a := w.open(cfg)
			w.runTasks("q", 2, 30)
			a.Close()
		}
		second := archivePaths(t, cfg.Dir)[1]
		contents, err := os.ReadFile(second)
		if err != nil {
			t.Fatal(err)
		}
		for _, when := range []string{"at first", "after a crash that left the second file"} {
			if err := os.WriteFile(second, contents, 0o600); err != nil {
				t.Fatal(err)
			}
			a := w.open(cfg)
			s := a.newSearch(Query{High: 4})
			time.Sleep(time.Minute)
			s.blockReader = new(blockReader)
			s.run(t.Context())
			if found := s.result(); len(found.Records) != 4 || found.Incomplete || len(archivePaths(t, cfg.Dir)) != 1 || a.Stats().Tasks[fsm.SeriesSucceeded] != 4 {
				t.Errorf("%s: found %+v in %v; %+v", when, found, archivePaths(t, cfg.Dir), a.Stats())
			}
			a.Close()
		}
	})
}
