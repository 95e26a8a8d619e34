package archive

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// testEnv is a state machine that passes its applied entries to a set of archives. It runs in a
// synctest bubble.
type testEnv struct {
	t        testing.TB
	m        *fsm.Machine
	index    uint64
	rng      *rand.Rand
	archives []*Archive
	log      []func(*Archive) // every applied entry, for replay
}

func withTestEnv(t *testing.T, test func(*testing.T, *testEnv)) {
	synctest.Test(t, func(t *testing.T) { test(t, newTestEnv(t)) })
}

func newTestEnv(t testing.TB) *testEnv {
	w := &testEnv{t: t, m: fsm.New(), rng: rand.New(rand.NewPCG(1, 2))}
	w.apply(&fsmpb.Command{Kind: &fsmpb.Command_SetMember{SetMember: &fsmpb.SetMember{Name: "n1", Level: fsm.Level}}})
	w.apply(&fsmpb.Command{Kind: &fsmpb.Command_Finalize{Finalize: &fsmpb.Finalize{Level: fsm.Level}}})
	w.setArchiveRetention(fsm.DefaultArchiveFor)
	return w
}

func (w *testEnv) apply(c *fsmpb.Command) fsm.Result {
	w.index++
	done := w.m.Apply(w.index, 1, &fsm.Entry{Level: w.m.FeatureLevel(), Term: 1, Now: time.Now().UnixNano(), Commands: []*fsmpb.Command{c}})
	var events []fsm.Event
	for _, e := range done.Events {
		if e.Archived {
			e.Task = e.Task.Detach()
			events = append(events, e)
		}
	}
	_, _, now := w.m.Position()
	state := w.m.Archive()
	record := func(a *Archive) { a.Record(&fsm.Applied{Events: events, Values: done.Values}, state, now) }
	w.log = append(w.log, record)
	for _, a := range w.archives {
		record(a)
	}
	return done.Results[0]
}

func (w *testEnv) setArchiveRetention(d int64) {
	w.apply(&fsmpb.Command{Kind: &fsmpb.Command_SetArchive{SetArchive: &fsmpb.SetArchive{Retain: d}}})
}

func (w *testEnv) erase(ids ...uint64) {
	w.apply(&fsmpb.Command{Kind: &fsmpb.Command_Delete{Delete: &fsmpb.Delete{Tasks: ids, Archived: true}}})
}

// setRetainCount sets how many finished tasks a queue retains, and ticks until the others are
// removed.
func (w *testEnv) setRetainCount(queue string, n uint64) {
	set := &fsmpb.QueueSettings{RetainCount: &n, RetainDeadCount: &n, Archive: new(uint32(fsm.ArchiveAll))}
	w.apply(&fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: queue, Settings: set}}})
	for before := -1; before != w.m.FinishedTasks(); {
		before = w.m.FinishedTasks()
		w.apply(&fsmpb.Command{Kind: &fsmpb.Command_Tick{Tick: new(fsmpb.Tick)}})
	}
}

// runTasks runs n tasks with random payloads of the given size. Every fifth task fails permanently.
func (w *testEnv) runTasks(queue string, n, size int) (ids []uint64) {
	worker := fmt.Sprint(queue, "-worker-", w.rng.IntN(3))
	open := &fsmpb.OpenSession{Worker: worker, Boot: fmt.Sprint(w.index), Takeover: true, Slots: 100, Ttl: fsm.Minute, Queues: []*fsmpb.QueueWeight{{Queue: queue, Weight: 1}}}
	session := w.apply(&fsmpb.Command{Kind: &fsmpb.Command_OpenSession{OpenSession: open}}).Session.ID
	for len(ids) < n {
		submit := new(fsmpb.Submit)
		for i := range min(100, n-len(ids)) {
			payload := fmt.Appendf(nil, "<%s-%d>", queue, len(ids)+i)
			for len(payload) < size {
				payload = append(payload, byte('a'+w.rng.IntN(26)))
			}
			submit.Tasks = append(submit.Tasks, &fsmpb.TaskSpec{
				Queue: queue, Kind: fmt.Sprint("kind", w.rng.IntN(3)), Payload: payload,
				Labels: []*fsmpb.Label{{Key: "order", Value: fmt.Sprint(w.rng.IntN(500))}},
			})
		}
		ids = append(ids, w.apply(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: submit}}).IDs...)
		complete := &fsmpb.Complete{Worker: worker, Boot: open.Boot}
		fail := &fsmpb.Fail{Worker: worker, Boot: open.Boot}
		for _, t := range w.apply(&fsmpb.Command{Kind: &fsmpb.Command_Assign{Assign: &fsmpb.Assign{Session: session, N: 100}}}).Tasks {
			if t.ID%5 == 0 {
				fail.Items = append(fail.Items, &fsmpb.Failure{Task: t.ID, Fence: t.Fence, Error: fmt.Sprint("HTTP ", 400+t.ID%2*100), Permanent: true})
			} else {
				complete.Items = append(complete.Items, &fsmpb.Completion{Task: t.ID, Fence: t.Fence, Result: []byte("done")})
			}
		}
		w.apply(&fsmpb.Command{Kind: &fsmpb.Command_Complete{Complete: complete}})
		w.apply(&fsmpb.Command{Kind: &fsmpb.Command_Fail{Fail: fail}})
		time.Sleep(time.Millisecond)
	}
	w.apply(&fsmpb.Command{Kind: &fsmpb.Command_CloseSession{CloseSession: &fsmpb.CloseSession{Session: session}}})
	return ids
}

func (w *testEnv) config(dir string) Config {
	cfg := DefaultConfig()
	cfg.Dir = dir
	cfg.Owner = "cluster"
	cfg.Logger = slog.New(slog.NewTextHandler(w.t.Output(), nil))
	return cfg
}

// open starts an archive like a master that starts from a snapshot of the current state.
func (w *testEnv) open(cfg Config) *Archive {
	a := Open(cfg)
	w.t.Cleanup(a.Close)
	_, _, now := w.m.Position()
	a.ResetState(w.m.Archive(), now)
	w.archives = append(w.archives, a)
	return a
}

func staticPeers(all ...*Archive) func() []Peer {
	return func() (list []Peer) {
		for _, a := range all {
			list = append(list, a)
		}
		return list
	}
}

// findAll pages through a query, and returns the IDs of all matches.
func findAll(t testing.TB, a *Archive, q Query) (ids []uint64, incomplete bool) {
	t.Helper()
	for q.High = math.MaxUint64; q.High > 0; {
		found, err := a.Search(context.Background(), q)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range found.Records {
			ids = append(ids, r.ID)
		}
		q.High, incomplete = max(found.Low, 1)-1, incomplete || found.Incomplete
	}
	return ids, incomplete
}

func wantTaskCount(t *testing.T, a *Archive, n int) {
	t.Helper()
	if ids, incomplete := findAll(t, a, Query{Limit: 1000}); len(ids) != n || incomplete || a.Stats().Missing != 0 {
		t.Fatalf("%d tasks, want %d; incomplete: %v; %+v", len(ids), n, incomplete, a.Stats())
	}
}

// wantOnDisk checks the number of records in the files, including those that searches only hide.
func wantOnDisk(t *testing.T, dir string, n int) {
	t.Helper()
	synctest.Wait()
	a, err := OpenReadOnly(dir)
	if err != nil {
		t.Fatal(err)
	}
	wantTaskCount(t, a, n)
}

func archivePaths(t *testing.T, dir string) []string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, "*"+fileSuffix+"*"))
	if err != nil {
		t.Fatal(err)
	}
	return paths
}

func editFile(t *testing.T, path string, edit func([]byte) []byte) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err == nil {
		err = os.WriteFile(path, edit(b), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}
