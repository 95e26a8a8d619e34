package archive

import (
	"context"
	"errors"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/cluster/store/backfill"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// flakyPeer is a peer that a test can make unreachable.
type flakyPeer struct {
	*Archive
	down atomic.Bool
}

func (l *flakyPeer) peers() []Peer { return []Peer{l} }

func (l *flakyPeer) Inventory(ctx context.Context) (Inventory, error) {
	if l.down.Load() {
		return Inventory{}, backfill.ErrDown
	}
	return l.Archive.Inventory(ctx)
}

func TestExpiredRecordsAreNotMissing(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		old := &flakyPeer{Archive: w.open(w.config(t.TempDir()))}
		w.setArchiveRetention(3 * fsm.Hour)
		w.setRetainCount("q", 0)
		w.runTasks("q", 100, 30)
		time.Sleep(4 * time.Hour)
		w.runTasks("q", 10, 30)
		cfg := w.config(t.TempDir())
		cfg.Peers = old.peers
		a := w.open(cfg)
		synctest.Wait()
		a.Close()
		old.down.Store(true)
		a = w.open(cfg)
		wantTaskCount(t, a, 10)
		if !a.Stats().LostAt.IsZero() {
			t.Error("expiry passes for a loss")
		}
	})
}

func TestSmallArchiveSearchesThroughItsPeer(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		large, cfg := &flakyPeer{Archive: w.open(w.config(t.TempDir()))}, w.config(t.TempDir())
		cfg.Bytes, cfg.Peers = 512<<10, large.peers
		a := w.open(cfg)
		w.setRetainCount("q", 0)
		w.runTasks("q", 1500, 1000)
		time.Sleep(2 * time.Minute)
		for _, q := range []Query{{Limit: 400}, {Filter: &fsmpb.TaskFilter{Kind: "kind1"}}, {Limit: 2, Match: func(t *fsm.Task) bool { return t.ID%499 == 1 }}} {
			want, _ := findAll(t, large.Archive, q)
			if got, incomplete := findAll(t, a, q); !slices.Equal(got, want) || incomplete {
				t.Errorf("%+v: %d tasks, want %d; incomplete: %v", q, len(got), len(want), incomplete)
			}
		}
		w.archives = []*Archive{a} // the peer lags
		w.erase(1)
		wantTaskCount(t, a, 1499)
		large.down.Store(true)
		if found, _ := a.Search(t.Context(), Query{High: 1500, Limit: 5}); found.Incomplete {
			t.Error("the newest tasks need the peer")
		}
		a.Close()
		if _, incomplete := findAll(t, w.open(cfg), Query{}); !incomplete {
			t.Error("after a restart, what it has removed for room passes for expired")
		}
	})
}

func TestSmallArchiveBacksUpThroughItsPeer(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		large, cfg := &flakyPeer{Archive: w.open(w.config(t.TempDir()))}, w.config(t.TempDir())
		cfg.Bytes, cfg.Peers = 8<<10, large.peers
		large.down.Store(true)
		a := w.open(cfg)
		w.setRetainCount("q", 0)
		for range 5 {
			w.runTasks("q", 10, 500)
			time.Sleep(2 * time.Minute)
		}
		const stream = "succeeded"
		all := Span{From: 1, To: 40}
		have, kept := a.Streams()
		if _, _, err := a.Export(t.Context(), stream, all, 1<<20); err == nil || have[stream].Has(1) || !kept[stream].Has(1) {
			t.Errorf("without the peer: has %v, keeps %v; %v", have, kept, err)
		}
		large.down.Store(false)
		time.Sleep(time.Minute)
		w.archives = []*Archive{a} // the peer lags
		w.erase(1)
		blocks, last, err := a.Export(t.Context(), stream, all, 1<<20)
		have, _ = a.Streams()
		if err != nil || last != all.To || !slices.Equal(have[stream], spans{all}) {
			t.Fatalf("has %v, exports up to %d; %v", have, last, err)
		}
		restored := Open(w.config(t.TempDir()))
		counts := [...]uint64{all.To, 0, 0}
		defer restored.Close()
		restored.ResetState(fsm.Archive{Retain: fsm.Hour, Origin: "old", Counts: counts, Inherited: counts}, time.Now().UnixNano())
		if err := restored.Import(t.Context(), stream, all, func() ([]byte, error) { return blocks, nil }); err != nil {
			t.Fatal(err)
		}
		wantTaskCount(t, restored, 39)
	})
}

func TestOneMastersEvictionDoesNotHideLoss(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		away := new(flakyPeer)
		away.down.Store(true)
		dir := t.TempDir() // an existing directory without a ledger would excuse any loss
		small := w.config(dir + "/small")
		empty := w.config(dir + "/empty")
		cfg := w.config(dir + "/new")
		small.Bytes = 1
		small.Peers = away.peers
		empty.Peers = away.peers
		first := w.open(small)
		w.setRetainCount("q", 0)
		w.runTasks("q", 10, 30)
		time.Sleep(2 * time.Minute)
		cfg.Peers = staticPeers(first, w.open(empty))
		a := w.open(cfg)
		time.Sleep(time.Minute)
		if a.Stats().LostAt.IsZero() {
			t.Error("the loss is not reported")
		}
	})
}

func TestRestoreReportsLostRecords(t *testing.T) {
	for stored, lost := range map[Span]bool{{From: 1, To: 16}: false, {From: 3, To: 8}: false, {From: 1, To: 6}: true, {From: 9, To: 16}: true} {
		withTestEnv(t, func(t *testing.T, w *testEnv) {
			old, cfg := w.open(w.config(t.TempDir())), w.config(t.TempDir())
			w.setRetainCount("q", 0)
			w.runTasks("q", 10, 30)
			state := w.m.Archive()
			state.Origin, state.Inherited = "old", state.Counts
			w.runTasks("q", 10, 30) // after the restored state
			var done atomic.Bool
			cfg.IsRestoring = func() bool { return !done.Load() }
			a := Open(cfg)
			defer a.Close()
			a.ResetState(state, time.Now().UnixNano())
			time.Sleep(time.Minute)
			err := a.Import(t.Context(), "succeeded", stored, func() ([]byte, error) {
				blocks, _, err := old.Export(t.Context(), "succeeded", stored, 1<<20)
				return blocks, err
			})
			done.Store(true)
			time.Sleep(time.Minute)
			wantTaskCount(t, a, int(min(stored.To, 8)+1-stored.From))
			if err != nil || a.Stats().LostAt.IsZero() == lost {
				t.Errorf("from %v: %v, %+v", stored, err, a.Stats())
			}
		})
	}
}

func TestCorruptBlockDoesNotAffectOthers(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		dir := t.TempDir()
		a := w.open(w.config(dir))
		w.setRetainCount("q", 0)
		for range 3 {
			w.runTasks("q", 50, 30)
			mustFlush(t, a)
		}
		first := a.locate(fsm.SeriesSucceeded, 1).unclosed[0]
		for at, want := range map[int64]int{3: 150, first.filterAt + 6: 150, first.filterAt + 40: 150, first.recordsAt + 5: 110, first.recordsAt + 99: 110} {
			crashed := t.TempDir()
			if err := os.CopyFS(crashed, os.DirFS(dir)); err != nil {
				t.Fatal(err)
			}
			editFile(t, archivePaths(t, crashed)[1], func(b []byte) []byte { b[at] ^= 4; return b })
			copied, err := OpenReadOnly(crashed)
			if err != nil || copied.Corruption() == nil {
				t.Fatalf("at %d: the damage is not reported: %v", at, err)
			}
			q := Query{Filter: &fsmpb.TaskFilter{Queue: "q"}}
			exported, _ := findAll(t, copied, q)
			again := w.open(w.config(crashed))
			time.Sleep(time.Minute)
			if kept, _ := findAll(t, again, q); len(exported) != want || len(kept) != want {
				t.Errorf("at %d: %d tasks are exported and %d kept, want %d", at, len(exported), len(kept), want)
			}
		}
	})
}

func TestReadErrorLosesNoRecords(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		cfg := w.config(t.TempDir())
		a := w.open(cfg)
		w.setRetainCount("q", 0)
		w.runTasks("q", 50, 30)
		time.Sleep(2 * time.Hour)
		path := archivePaths(t, cfg.Dir)[1]
		if err := errors.Join(os.Rename(path, path+"~"), os.Symlink(path, path)); err != nil { // a symlink loop makes the open fail
			t.Fatal(err)
		}
		for range 2 {
			if ids, incomplete := findAll(t, a, Query{}); len(ids) != 10 || !incomplete {
				t.Errorf("%d tasks; incomplete: %v", len(ids), incomplete)
			}
			time.Sleep(5 * time.Minute)
		}
		if err := os.Rename(path+"~", path); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Minute)
		wantTaskCount(t, a, 50)
	})
}
