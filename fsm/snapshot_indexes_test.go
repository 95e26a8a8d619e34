package fsm

import (
	"bytes"
	"slices"
	"strconv"
	"sync"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// snapshotWithForcedIndexes is like SnapshotWithIndexes, but freezes the indexes however small the
// state is.
func snapshotWithForcedIndexes(m *Machine) *Snapshot {
	s := m.Snapshot()
	s.indexes = m.freezeIndexes()
	return s
}

func writeIndexCache(t reporter, s *Snapshot) []byte {
	t.Helper()
	var cache bytes.Buffer
	if err := s.WriteIndexes(&cache, func(read func()) { read() }); err != nil {
		t.Fatalf("write the index cache: %v", err)
	}
	return cache.Bytes()
}

func (d *fakeDisk) restoreCached(local, cache []byte, above int64) (*Machine, error) {
	spill := d.spill(above)
	spill.Indexes = bytes.NewReader(cache)
	return spill.Restore(bytes.NewReader(local))
}

func checkSameIndexes(t reporter, rebuilt, cached *Machine) {
	t.Helper()
	if diff := diffIndexes(dumpIndexes(rebuilt), dumpIndexes(cached)); diff != "" || rebuilt.Hash() != cached.Hash() {
		t.Fatalf("the index cache gives another table (-rebuilt +cached):\n%s", diff)
	}
}

// newBusyMachine returns a state machine with packed tasks in several queues. They are ready,
// delayed or finished, and some have keys.
func newBusyMachine(t *testing.T, disk *fakeDisk) *testMachine {
	w := newTestMachine(t)
	w.raiseLevel()
	w.m.Spill(disk.spill(0))
	w.do(openCmd(&fsmpb.OpenSession{Worker: "w", Boot: "a", Slots: MaxSlots, Queues: []*fsmpb.QueueWeight{{Queue: "q0"}, {Queue: "q1"}}}))
	for _, shape := range []string{"keyed", "delayed", "ordinary", "keyed"} {
		submitAndWork(w, shape)
	}
	w.do(submitCmd(&fsmpb.TaskSpec{Queue: "q0", ConcurrencyKey: "k", Labels: []*fsmpb.Label{{Key: "tenant", Value: "1"}}}))
	packAll(w.m)
	return w
}

func submitAndWork(w *testMachine, shape string) {
	specs := shapedSpecs(shape, int(w.m.lastTaskID), 900)
	for i, s := range specs {
		s.Queue = "q" + strconv.Itoa(i%3)
	}
	w.now += Second
	w.do(submitCmd(specs...))
	var done []*fsmpb.Completion
	for _, t := range w.do(assignCmd(1, 300)).Tasks {
		done = append(done, &fsmpb.Completion{Task: t.ID, Fence: t.Fence, Digest: 1})
	}
	w.do(completeCmd("w", done...))
}

func TestRestartWithAnIndexCacheReadsFewTasks(t *testing.T) {
	disk := new(fakeDisk)
	w := newBusyMachine(t, disk)
	s := w.m.SnapshotWithIndexes()
	local, cache := disk.writeLocalSnapshot(t, s), writeIndexCache(t, s)
	disk.readCalls = 0
	m, err := disk.restoreCached(local, cache, 0)
	if err != nil || disk.readCalls > 6 { // the task with a key, and the first request id to expire in each queue
		t.Fatalf("%d reads, %v", disk.readCalls, err)
	}
	checkSameIndexes(t, w.m, m)
	for id := range m.searchIndex.InState(Scheduled).From(0) {
		if outline, _ := m.tasks.Outline(id); outline == nil || *outline.(*Options) != *w.task(id).Options {
			t.Fatalf("delayed task %d has the outline %v", id, outline)
		}
	}
}

func TestIndexCacheIsWrittenWhileTheStateChanges(t *testing.T) {
	disk := new(fakeDisk)
	w := newBusyMachine(t, disk)
	submitAndWork(w, "keyed") // these tasks stay unpacked
	s := w.m.SnapshotWithIndexes()
	want := mustRestore(t, snapshotBytes(t, w.m))
	var cache bytes.Buffer
	views := 0
	err := s.WriteIndexes(&cache, func(read func()) {
		views++
		if views == 100 {
			submitAndWork(w, "keyed")
			w.now += 2 * KeepRequestID
			w.do(tickCmd())
		}
		read()
	})
	if err != nil {
		t.Fatal(err)
	}
	m, err := disk.restoreCached(disk.writeLocalSnapshot(t, s), cache.Bytes(), 0)
	if err != nil {
		t.Fatal(err)
	}
	checkSameIndexes(t, want, m)
	for task := range want.TasksBefore(0) {
		if got := m.TasksOfRequest(task.RequestID); task.RequestID != "" && !slices.Contains(got, task.ID) {
			t.Fatalf("the request id of task %d stands for task %d", task.ID, got)
		}
	}
	checkMachine(t, m)
}

// testIndexesAreFrozen is part of TestSnapshotIsImmutable, which runs with the race detector.
func testIndexesAreFrozen(t *testing.T, start func(func())) {
	disk := new(fakeDisk)
	w := newBusyMachine(t, disk)
	s := w.m.SnapshotWithIndexes()
	local := disk.writeLocalSnapshot(t, s)
	var mu sync.Mutex
	var cache bytes.Buffer
	written := make(chan error)
	start(func() {
		written <- s.WriteIndexes(&cache, func(read func()) {
			mu.Lock()
			defer mu.Unlock()
			read()
		})
	})
	mu.Lock()
	submitAndWork(w, "keyed")
	mu.Unlock()
	submitAndWork(w, "ordinary") // without request ids, so the lock is not needed
	if err := <-written; err != nil {
		t.Fatal(err)
	}
	rebuilt, err := disk.spill(0).Restore(bytes.NewReader(local))
	if err != nil {
		t.Fatal(err)
	}
	cached, err := disk.restoreCached(local, cache.Bytes(), 0)
	if err != nil {
		t.Fatal(err)
	}
	checkSameIndexes(t, rebuilt, cached)
}

func TestCorruptOrStaleIndexCacheIsRejected(t *testing.T) {
	disk := new(fakeDisk)
	w := newBusyMachine(t, disk)
	older := writeIndexCache(t, w.m.SnapshotWithIndexes())
	w.do(tickCmd())
	s := w.m.SnapshotWithIndexes()
	local, cache := disk.writeLocalSnapshot(t, s), writeIndexCache(t, s)
	bad := [][]byte{nil, older, cache[:len(cache)-1]}
	for at := 0; at < len(cache); at += 1 + at/2 {
		flipped := bytes.Clone(cache)
		flipped[len(cache)-1-at] ^= 4
		bad = append(bad, cache[:at], flipped)
	}
	for i, cache := range bad {
		if _, err := disk.restoreCached(local, cache, 0); err == nil {
			t.Errorf("cache %d, of %d bytes, is accepted", i, len(cache))
		}
	}
}
