package chain

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/cluster/store/backup"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cluster/store/spill"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// testEnv implements Source with a real state machine, and Store with injectable faults. It runs on
// a virtual clock.
type testEnv struct {
	t        *testing.T
	cfg      Config
	dir      string
	counters Counters

	undeletable bool

	mu        sync.Mutex
	machine   *fsm.Machine
	entries   []Entry
	compacted uint64
	files     map[string][]byte
	onPut     func(ctx context.Context, name string, content []byte) error
}

func withTestEnv(t *testing.T, test func(*testing.T, *testEnv)) {
	synctest.Test(t, func(t *testing.T) {
		w := &testEnv{t: t, dir: t.TempDir(), machine: fsm.New(), files: make(map[string][]byte)}
		w.cfg = Config{Store: w, FullInterval: time.Hour, LogInterval: 15 * time.Second, Retention: 24 * time.Hour}
		test(t, w)
	})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (w *testEnv) withLock(do func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	do()
}

func (w *testEnv) Now() time.Time { return time.Now() }

func (w *testEnv) Spool() (*datadir.Spool, error) {
	f, err := os.CreateTemp(w.dir, "")
	return &datadir.Spool{File: f}, err
}

func (w *testEnv) Applied(context.Context) (index uint64, used bool, err error) {
	w.withLock(func() { index = uint64(len(w.entries)) })
	return index, index > 0, nil
}

func (w *testEnv) Entry(index uint64) (Entry, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if index <= w.compacted {
		return Entry{}, ErrEntryUnavailable
	}
	return w.entries[index-1], nil
}

func (w *testEnv) Freeze(context.Context) (backup.Info, func(io.Writer) error, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.machine.Snapshot()
	info := backup.Info{ClusterID: "c1", Index: uint64(len(w.entries)), TakenAt: time.Now()}
	return info, func(to io.Writer) error { return backup.Write(to, info, s) }, nil
}

func (w *testEnv) Put(ctx context.Context, name string, content *io.SectionReader) error {
	b, err := io.ReadAll(content)
	w.mu.Lock()
	fault := w.onPut
	w.mu.Unlock()
	if err == nil && fault != nil {
		err = fault(ctx, name, b)
	}
	if err == nil {
		w.withLock(func() { w.files[name] = b })
	}
	return err
}

func (w *testEnv) Get(_ context.Context, name string, offset int64) (io.ReadCloser, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	content := w.files[name]
	return io.NopCloser(bytes.NewReader(content[min(offset, int64(len(content))):])), nil
}

// List ignores the directory, so that other clusters' files reach the code under test.
func (w *testEnv) List(_ context.Context, _ string, found func(string, int64)) error {
	w.withLock(func() {
		for name, b := range w.files {
			found(name, int64(len(b)))
		}
	})
	return nil
}

func (w *testEnv) Delete(_ context.Context, name string) error {
	if w.undeletable {
		return errors.New("the object is locked")
	}
	w.withLock(func() { delete(w.files, name) })
	return nil
}

func (w *testEnv) setFault(f func(context.Context, string, []byte) error) {
	w.withLock(func() { w.onPut = f })
}

func storeIsDown(context.Context, string, []byte) error { return errors.New("the store is down") }

func fullBackupsHang(ctx context.Context, name string, _ []byte) error {
	if strings.HasSuffix(name, Full) {
		<-ctx.Done()
	}
	return ctx.Err()
}

func (w *testEnv) startShipper() (s *Shipper, stop func()) {
	ctx, cancel := context.WithCancel(w.t.Context())
	s = NewShipper(w.cfg, w, "c1", &w.counters, slog.New(slog.DiscardHandler))
	var wg sync.WaitGroup
	wg.Go(func() { s.Run(ctx) })
	stop = func() { cancel(); wg.Wait() }
	w.t.Cleanup(stop)
	synctest.Wait()
	return s, stop
}

func advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// submitTasks submits n tasks, one every 7 seconds.
func (w *testEnv) submitTasks(n int) {
	for range n {
		advance(7 * time.Second)
		e := &fsm.Entry{Level: 1, Term: 1, Now: time.Now().UnixNano(), Commands: []*fsmpb.Command{
			{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{{Queue: "default", Kind: "test"}}}}},
		}}
		data, err := fsm.EncodeEntry(nil, e)
		must(w.t, err)
		w.withLock(func() {
			index := uint64(len(w.entries) + 1)
			w.entries = append(w.entries, Entry{index, 1, data})
			w.machine.Apply(index, 1, e)
		})
	}
}

func (w *testEnv) storedFiles() []File {
	files, err := w.cfg.List(w.t.Context(), "c1")
	must(w.t, err)
	return files
}

func (w *testEnv) replay(until time.Time) (*State, error) {
	scratch := spill.NewScratch(w.Spool)
	w.t.Cleanup(scratch.Close)
	return w.cfg.Replay(w.t.Context(), w.storedFiles(), until, scratch)
}

func (w *testEnv) hash() (h uint64) {
	w.withLock(func() { h = w.machine.Hash() })
	return h
}

func (w *testEnv) wantRestoredHash(until time.Time, hash uint64) {
	w.t.Helper()
	s, err := w.replay(until)
	must(w.t, err)
	if tasks, _, _ := s.Machine.Counts(); s.Machine.Hash() != hash || tasks == 0 {
		w.t.Fatalf("the replay until %v gives another state: entry %d, %d tasks", until, s.Info.Index, tasks)
	}
}

// wantCaughtUp checks that after a minute the store has the current state and the given number of
// full backups.
func (w *testEnv) wantCaughtUp(fulls int) {
	w.t.Helper()
	advance(time.Minute)
	w.wantRestoredHash(time.Time{}, w.hash())
	if got := len(Chains(w.storedFiles())); got != fulls {
		w.t.Fatalf("the store has %d full backups, want %d", got, fulls)
	}
}
