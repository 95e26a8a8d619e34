package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"runtime"
	"slices"
	"strconv"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// newStateWithSpilledTasks returns a state with spilled tasks, some of which have changed since,
// and with succeeded tasks in memory. Some tasks have a label and a request id.
func newStateWithSpilledTasks(tb testing.TB, disk *fakeDisk) *testMachine {
	tb.Helper()
	const tasks = 64 * idsPerPage
	w := newTestMachine(tb)
	w.raiseLevel()
	w.m.Spill(disk.spill(0))
	w.apply(openCmd(&fsmpb.OpenSession{Worker: "w", Boot: "a", Slots: MaxSlots, Queues: []*fsmpb.QueueWeight{{Queue: "bench"}}}))
	for n := 0; n < tasks; n += benchBatchSize {
		specs := benchSpecs(benchBatchSize)
		for i, s := range specs {
			s.Payload = binary.BigEndian.AppendUint64(nil, uint64(n+i))
			s.Retain = new(int64(Hour))
			if i%100 == 7 {
				s.Labels = []*fsmpb.Label{{Key: "of", Value: "some"}}
				s.RequestId = strconv.Itoa(n + i)
			}
		}
		w.apply(submitCmd(specs...))
		w.now += Millisecond
	}
	packAll(w.m)
	w.m.Spill(disk.spill(1 << 20))
	for range 2 {
		var items []*fsmpb.Completion
		for _, task := range w.apply(assignCmd(1, MaxSlots)).Results[0].Tasks {
			items = append(items, &fsmpb.Completion{Task: task.ID, Fence: task.Fence, Digest: 7 * task.ID, Result: []byte("ok")})
		}
		w.apply(completeCmd("w/a", items...))
		w.now += Second
	}
	w.apply(assignCmd(1, 10))
	for back := range uint64(20) {
		w.apply(cancelCmd("", w.m.lastTaskID-40*idsPerPage-7*back))
	}
	return w
}

// A state that is restored from a local snapshot equals the original, and behaves the same
// afterwards. Each block is written to disk only once.
func TestLocalSnapshot(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	disk := new(fakeDisk)
	w := newStateWithSpilledTasks(t, disk)
	spilled := disk.bytesWritten
	if w.m.Snapshot().LocalBytes() < int64(spilled) || spilled == 0 {
		t.Fatalf("%d bytes are named, %d spilled", w.m.Snapshot().LocalBytes(), spilled)
	}
	m := disk.restore(t, w.m, 0)
	blocks := disk.bytesWritten - spilled
	if blocks == 0 {
		t.Fatal("no block of succeeded tasks was kept")
	}
	checkMachine(t, m)
	want := snapshotBytes(t, w.m)
	if !bytes.Equal(snapshotBytes(t, m), want) || m.Hash() != w.m.Hash() {
		t.Fatal("the restored table differs")
	}
	for _, m := range []*Machine{w.m, m} {
		if b := disk.writeLocal(t, m); disk.bytesWritten != spilled+blocks || len(b) > len(want)/2 {
			t.Errorf("the next snapshot has %d bytes of %d, and %d more on disk", len(b), len(want), disk.bytesWritten-spilled-blocks)
		}
	}
	other := *w
	other.m = m
	for _, w := range []*testMachine{w, &other} {
		for range 40 {
			var items []*fsmpb.Completion
			for _, task := range w.apply(assignCmd(1, MaxSlots)).Results[0].Tasks {
				items = append(items, &fsmpb.Completion{Task: task.ID, Fence: task.Fence, Digest: 1})
			}
			w.apply(completeCmd("w/a", items...))
		}
		w.now += 30 * Minute
		w.apply(tickCmd())
	}
	if !bytes.Equal(snapshotBytes(t, w.m), snapshotBytes(t, other.m)) || w.m.Hash() != other.m.Hash() {
		t.Error("the restored table went on in another way")
	}
}

// heapProbe is a writer that records the peak size of the live heap over all calls of Write.
type heapProbe struct{ peakBytes uint64 }

func (p *heapProbe) Write(b []byte) (int, error) {
	var s runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&s)
	p.peakBytes = max(p.peakBytes, s.HeapAlloc)
	return len(b), nil
}

// A master that converts a local snapshot to a full one already has the state in memory, so the
// conversion must not need a second copy.
func TestFullSnapshotConversionUsesLittleMemory(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	const tasks, size = MaxSlots, 1900
	disk, w := new(fakeDisk), newTestMachine(t)
	w.raiseLevel()
	w.apply(openCmd(&fsmpb.OpenSession{Worker: "w", Boot: "a", Slots: MaxSlots, Queues: []*fsmpb.QueueWeight{{Queue: "bench"}}}))
	for range 4 {
		specs := benchSpecs(tasks / 4)
		for _, s := range specs {
			s.Payload, s.Retain = make([]byte, size), new(int64(Hour))
		}
		w.apply(submitCmd(specs...))
	}
	var items []*fsmpb.Completion
	for _, task := range w.apply(assignCmd(1, MaxSlots)).Results[0].Tasks {
		items = append(items, &fsmpb.Completion{Task: task.ID, Fence: task.Fence, Digest: 1})
	}
	w.apply(completeCmd("w/a", items...))
	packAll(w.m)
	local := disk.writeLocal(t, w.m)
	if disk.bytesWritten < tasks*size*9/10 {
		t.Fatalf("%d bytes of blocks are on disk, want those of %d tasks", disk.bytesWritten, tasks)
	}
	var before, during heapProbe
	_, _ = before.Write(nil)
	disk.bytesRead = 0
	if err := disk.spill(0).Whole(bytes.NewReader(local), &during); err != nil {
		t.Fatal(err)
	}
	if took := int64(during.peakBytes) - int64(before.peakBytes); took > tasks*size/2 {
		t.Errorf("it took %d bytes of memory for %d of succeeded tasks", took, disk.bytesWritten)
	}
	if disk.bytesRead > disk.bytesWritten*5/4 {
		t.Errorf("%d bytes were read for %d", disk.bytesRead, disk.bytesWritten)
	}
	runtime.KeepAlive(w)
}

// Blocks that cannot be written to spill files are included in the snapshot itself.
func TestLocalSnapshotOnFullDisk(t *testing.T) {
	disk := new(fakeDisk)
	w := newStateWithSpilledTasks(t, disk)
	disk.full = true
	if m := disk.restore(t, w.m, 0); !bytes.Equal(snapshotBytes(t, m), snapshotBytes(t, w.m)) {
		t.Error("the restored table differs")
	}
}

// Missing or changed data on disk is detected before the state is used. Payloads are the exception,
// because a restore does not read them.
func TestCorruptLocalSnapshot(t *testing.T) {
	disk := new(fakeDisk)
	w := newStateWithSpilledTasks(t, disk)
	waiting := len(disk.pieces) - 3
	b := disk.writeLocal(t, w.m)
	if _, err := Restore(bytes.NewReader(b)); !errors.Is(err, ErrNewer) {
		t.Errorf("a local snapshot without its files: %v, want ErrNewer", err)
	}
	for _, i := range []int{waiting, len(disk.pieces) - 1} { // a piece with waiting tasks, and one with finished tasks
		whole := disk.pieces[i]
		for what, piece := range map[string][]byte{"missing": nil, "short": whole[:len(whole)/2], "changed": slices.Concat(whole[:50], []byte{^whole[50]}, whole[51:])} {
			disk.pieces[i] = piece
			if m, err := disk.spill(0).Restore(bytes.NewReader(b)); m != nil || !errors.Is(err, ErrCorrupt) {
				t.Errorf("piece %d is %s: %v, want ErrCorrupt", i, what, err)
			}
		}
		disk.pieces[i] = whole
	}
	full := errors.New("disk full")
	if _, err := newStateWithSpilledTasks(t, disk).m.Snapshot().WriteLocal(io.Discard, Local{
		Keep: disk.keep, Name: func(io.ReaderAt) ([]byte, error) { return nil, full },
	}); !errors.Is(err, full) {
		t.Errorf("a piece without a name: %v", err)
	}
}
