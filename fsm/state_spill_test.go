package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"reflect"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"weak"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/packed"
)

// fakeDisk stores the pieces of a Spill in memory, and counts the I/O.
type fakeDisk struct {
	pieces                  [][]byte
	bytesWritten, bytesRead int
	readCalls               int
	full                    bool
	turn                    uint32
}

func (d *fakeDisk) keep(b []byte) io.ReaderAt {
	if d.full {
		return nil
	}
	d.pieces = append(d.pieces, bytes.Clone(b))
	d.bytesWritten += len(b)
	return d.piece(len(d.pieces) - 1)
}

func (d *fakeDisk) piece(i int) io.ReaderAt {
	return countingReader{bytes.NewReader(d.pieces[i]), d, i}
}

type countingReader struct {
	io.ReaderAt
	disk   *fakeDisk
	number int
}

// spill returns a Spill that writes and opens pieces on d.
func (d *fakeDisk) spill(above int64) *Spill {
	beside := func(other, own func()) { other(); own() } // reading ahead must not overwrite the buffers that own uses
	return &Spill{Above: above, Keep: d.keep, Beside: beside, Open: func(name []byte) (io.ReaderAt, error) {
		i := int(binary.BigEndian.Uint32(name))
		if i >= len(d.pieces) || d.pieces[i] == nil {
			return nil, errors.New("no such piece")
		}
		return d.piece(i), nil
	}}
}

// writeLocal returns a local snapshot of m.
func (d *fakeDisk) writeLocal(t reporter, m *Machine) []byte {
	t.Helper()
	return d.writeLocalSnapshot(t, m.Snapshot())
}

func (d *fakeDisk) writeLocalSnapshot(t reporter, s *Snapshot) []byte {
	t.Helper()
	var b bytes.Buffer
	n, err := s.WriteLocal(&b, Local{Turn: d.turn, Keep: d.keep, Name: func(piece io.ReaderAt) ([]byte, error) {
		return binary.BigEndian.AppendUint32(nil, uint32(piece.(countingReader).number)), nil
	}})
	if err != nil || n != int64(b.Len()) {
		t.Fatalf("write a local snapshot: %d of %d bytes, %v", n, b.Len(), err)
	}
	return b.Bytes()
}

// restore restores a local snapshot of m, and returns the new Machine. It also checks that an index
// cache gives the same indexes, and that the local snapshot converts to m's full snapshot.
func (d *fakeDisk) restore(t reporter, m *Machine, above int64) *Machine {
	t.Helper()
	s := snapshotWithForcedIndexes(m)
	local := d.writeLocalSnapshot(t, s)
	rebuilt, err := d.spill(above).Restore(bytes.NewReader(local))
	if err != nil {
		t.Fatalf("restore a local snapshot: %v", err)
	}
	restored, err := d.restoreCached(local, writeIndexCache(t, s), above)
	if err != nil {
		t.Fatalf("restore a local snapshot with its index cache: %v", err)
	}
	checkSameIndexes(t, rebuilt, restored)
	var whole bytes.Buffer
	if err := d.spill(above).Whole(bytes.NewReader(local), &whole); err != nil || !bytes.Equal(whole.Bytes(), snapshotBytes(t, m)) {
		t.Fatalf("a local snapshot made whole has %d bytes, the table's other ones, %v", whole.Len(), err)
	}
	return restored
}

func (r countingReader) ReadAt(b []byte, at int64) (int, error) {
	r.disk.readCalls++
	r.disk.bytesRead += len(b)
	return r.ReaderAt.ReadAt(b, at)
}

// packAll packs all records that can be packed.
func packAll(m *Machine) {
	m.tasks.PackAll(packed.Waiting)
	m.tasks.PackAll(packed.Finished)
	m.requests.PackAll(packed.Waiting)
}

// These constants mirror thresholds of package packed. The tests choose their sizes around them.
const (
	idsPerPage            = 256
	minReadBytes          = 320
	minSharedPayloadBytes = 512
	rowsAhead             = 512
	maxReadGapBytes       = 8 << 10
	largePayloadBytes     = 32 << 10
	maxSparseBlocks       = 64
	finishedGracePeriod   = 5 * Second
)

// watchFirstBlock returns a weak pointer that becomes nil when the first block of a store is
// garbage collected.
func watchFirstBlock[T any](s packed.Store[T]) weak.Pointer[byte] {
	return weak.Make((*byte)(reflect.ValueOf(s).Elem().FieldByName("blocks").Index(0).UnsafePointer()))
}

// shapedSpecs returns count tasks that resemble those of real applications, to follow n earlier
// tasks. Each payload starts with the id that the task gets if exactly n tasks were submitted
// before.
func shapedSpecs(shape string, n, count int) []*fsmpb.TaskSpec {
	specs, random := benchSpecs(count), rand.New(rand.NewPCG(uint64(n), 1))
	for _, s := range specs {
		n++
		s.Payload = binary.BigEndian.AppendUint64(make([]byte, 0, 256), uint64(n))[:256]
		if shape == "bare" {
			continue
		}
		s.Kind = "kind" + strconv.Itoa(random.IntN(5))
		s.Labels = []*fsmpb.Label{{Key: "order", Value: strconv.Itoa(n)}, {Key: "tenant", Value: strconv.Itoa(random.IntN(1000))}}
		s.Traceparent = binary.BigEndian.AppendUint64(make([]byte, 17), random.Uint64())
		switch shape {
		case "keyed":
			s.RequestId = fmt.Sprintf("%016x-%d", random.Uint64(), n)
		case "delayed":
			s.Delay = Hour + random.Int64N(30*24*Hour)
		}
	}
	return specs
}

// newSpilledState returns a state whose tasks are all packed, and spilled to disk. Each payload has
// the given size, and starts with the task's id.
func newSpilledState(t *testing.T, disk *fakeDisk, size int) *testMachine {
	t.Helper()
	w := newTestMachine(t)
	specs := benchSpecs(idsPerPage)
	for i, s := range specs {
		s.Payload = binary.BigEndian.AppendUint64(make([]byte, 0, size), uint64(i+1))[:size]
	}
	for some := range slices.Chunk(specs, idsPerPage/4) {
		w.apply(submitCmd(some...))
	}
	w.m.Spill(disk.spill(0))
	packAll(w.m)
	return w
}

// drain runs and completes the ready tasks of a queue, and returns their ids.
func (w *testMachine) drain(queue string) (ids []uint64) {
	session := w.apply(openCmd(&fsmpb.OpenSession{Worker: queue, Boot: "a", Slots: MaxSlots, Queues: []*fsmpb.QueueWeight{{Queue: queue}}})).Results[0].Session.ID
	for {
		var items []*fsmpb.Completion
		for _, task := range w.apply(assignCmd(session, 1000)).Results[0].Tasks {
			if binary.BigEndian.Uint64(task.Payload) != task.ID {
				w.Fatalf("task %d starts with the payload %.8x", task.ID, task.Payload)
			}
			ids = append(ids, task.ID)
			items = append(items, &fsmpb.Completion{Task: task.ID, Fence: task.Fence, Digest: 1})
		}
		if len(items) == 0 {
			return ids
		}
		w.apply(completeCmd(queue+"/a", items...))
	}
}

// Tasks that were packed while they waited start in order and unchanged, also after a restart. An
// earlier snapshot is not affected.
func TestLongQueue(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	const tasks = 6000
	disk := new(fakeDisk)
	whole := func(spill *Spill) func(*Machine) (*Machine, error) {
		return func(m *Machine) (*Machine, error) { return spill.Restore(bytes.NewReader(snapshotBytes(t, m))) }
	}
	for name, restore := range map[string]func(*Machine) (*Machine, error){
		"in memory": whole(new(Spill)),
		"spilled":   whole(disk.spill(0)),
		"local":     func(m *Machine) (*Machine, error) { return disk.restore(t, m, 0), nil },
	} {
		t.Run(name, func(t *testing.T) {
			w := newTestMachine(t)
			w.m.Spill(disk.spill(1 << 20))
			for n := 0; n < tasks; n += benchBatchSize {
				w.apply(submitCmd(shapedSpecs("keyed", n, benchBatchSize)...))
				w.now++
			}
			w.apply(cancelCmd("", tasks/2))
			var err error
			if w.m, err = restore(w.m); err != nil {
				t.Fatal(err)
			}
			if w.m.tasks.Stats().Items < tasks/2 || w.m.requests.Stats().Items < tasks/2 {
				t.Fatalf("%d tasks and %d request ids are packed, want most", w.m.tasks.Stats().Items, w.m.requests.Stats().Items)
			}
			frozen, before := w.m.Snapshot(), snapshotBytes(t, w.m)
			again := w.apply(submitCmd(shapedSpecs("keyed", benchBatchSize, benchBatchSize)...)).Results[0]
			if again.Outcomes[7] != Existing || again.IDs[7] != benchBatchSize+8 {
				t.Errorf("a repeated submit is %v with task %d", again.Outcomes[7], again.IDs[7])
			}
			if ids := w.drain("bench"); len(ids) != tasks-1 || !slices.IsSorted(ids) {
				t.Errorf("%d tasks have started, in order: %t", len(ids), slices.IsSorted(ids))
			}
			checkMachine(t, w.m)
			var after bytes.Buffer
			if _, err := frozen.WriteTo(&after); err != nil || !bytes.Equal(after.Bytes(), before) {
				t.Errorf("the snapshot changed after it was taken, %v", err)
			}
		})
	}
}

// Payloads of any size are spilled, and reading one task reads little more than its own payload. If
// the disk is full, payloads stay in memory.
func TestSpilledPayloads(t *testing.T) {
	for _, size := range []int{8, 1 << 10, 12 << 10, largePayloadBytes} {
		for _, full := range []bool{false, true} {
			disk := &fakeDisk{full: full}
			w := newSpilledState(t, disk, size)
			if full != (disk.bytesWritten < idsPerPage*size) || w.m.tasks.Stats().Items != idsPerPage {
				t.Errorf("%d bytes of %d packed tasks are on disk, full: %t", disk.bytesWritten, w.m.tasks.Stats().Items, full)
			}
			ids := []uint64{100, 17, 101, 250}
			for _, id := range ids {
				if p := w.task(id).Payload; len(p) != size || cap(p) > size+size/4 || binary.BigEndian.Uint64(p) != id {
					t.Errorf("task %d has a payload of %d bytes that begins with %x", id, len(p), p[:8])
				}
			}
			if limit := len(ids) * (size + 2*minReadBytes); disk.bytesRead > limit {
				t.Errorf("%d bytes were read for %d tasks, want at most %d", disk.bytesRead, len(ids), limit)
			}
			disk.bytesRead = 0
			if head := w.m.tasks.Head(100); disk.bytesRead > minReadBytes || head.EligibleAt != w.now || len(head.Payload) != size {
				t.Errorf("%d bytes were read for the head %+v", disk.bytesRead, head)
			}
		}
	}
}

// One reader jumps between many on-disk blocks with payloads of all sizes. Data that it has
// buffered for one task must not affect another.
func TestReadingInAnyOrder(t *testing.T) {
	const tasks = 2000
	w, rnd := newTestMachine(t), rand.New(rand.NewPCG(4, 8))
	want := make([]*Task, tasks+1)
	for n := range tasks {
		spec := shapedSpecs("keyed", n, 1)[0]
		spec.Payload = make([]byte, []int{0, 1, 100, 300, 1000, maxReadGapBytes - 1, maxReadGapBytes, largePayloadBytes}[rnd.IntN(8)])
		for i := range spec.Payload {
			spec.Payload[i] = byte(n + i)
		}
		w.apply(submitCmd(spec))
		want[n+1] = w.task(uint64(n + 1))
		w.m.Spill(new(fakeDisk).spill(0))
		if n%50 == 49 {
			packAll(w.m)
		}
	}
	w.m.setStoresExclusive(true)
	id := 1
	for range 20 * tasks {
		id = id%tasks + 1
		if rnd.IntN(3) == 0 {
			id = 1 + rnd.IntN(tasks)
		}
		if rnd.IntN(3) == 0 {
			w.m.tasks.Head(uint64(id))
		} else if got, _ := w.m.tasks.Get(uint64(id)); uncachedHash(got) != uncachedHash(want[id]) || got.Hash() != want[id].Hash() {
			t.Fatalf("task %d is %+v, want %+v", id, got, want[id])
		}
	}
}

// A sweep reads each spilled task about once, and each task keeps its own payload.
func TestSweepOfSpilledTasks(t *testing.T) {
	const size = 100
	disk := new(fakeDisk)
	w := newSpilledState(t, disk, size)
	w.apply(sweepCmd(&fsmpb.Sweep{What: &fsmpb.TaskFilter{Queue: "bench"}}))
	if disk.bytesRead == 0 || disk.bytesRead > disk.bytesWritten+4*minReadBytes {
		t.Errorf("%d bytes were read to cancel tasks that have %d", disk.bytesRead, disk.bytesWritten)
	}
	for id := uint64(1); id <= idsPerPage; id++ {
		if task := w.task(id); task.State != Cancelled || len(task.Payload) != size || binary.BigEndian.Uint64(task.Payload) != id {
			t.Errorf("task %d is %v with a payload of %x", id, task.State, task.Payload)
		}
	}
}

// If a payload has changed on disk, the state machine calls Spill.Lost and then panics. A snapshot
// returns the error instead.
func TestCorruptSpilledPayloadPanics(t *testing.T) {
	disk := new(fakeDisk)
	w := newSpilledState(t, disk, 300)
	disk.pieces[0][len(disk.pieces[0])-1] ^= 1
	w.task(17)
	var lost *SpillError
	w.m.Spill(&Spill{Keep: disk.keep, Lost: func(err *SpillError) { lost = err }})
	if _, err := w.m.Snapshot().WriteTo(io.Discard); !errors.As(err, new(*SpillError)) || lost != nil {
		t.Errorf("a snapshot of a damaged payload: %v, the table is told %v", err, lost)
	}
	defer func() {
		if err, _ := recover().(*SpillError); err == nil || err != lost || !strings.Contains(err.Error(), "--rejoin") {
			t.Errorf("a damaged payload: %v, before it %v", err, lost)
		}
	}()
	w.task(idsPerPage)
}

// When most tasks of a block are removed, the few remaining ones do not keep the block in memory.
func TestStragglersDoNotPinBlocks(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	const tasks, stays = 4 * maxSparseBlocks * packed.BlockItems, 50
	w := newTestMachine(t)
	w.m.Spill(new(Spill))
	for n := 0; n < tasks; n += packed.BlockItems {
		specs := shapedSpecs("bare", n, packed.BlockItems)
		for i, s := range specs {
			s.Payload, s.Retain = s.Payload[:8], new(int64(0))
			if (n+i)%stays == 0 {
				s.Queue = "later"
			}
		}
		w.apply(submitCmd(specs...))
	}
	packAll(w.m)
	first := watchFirstBlock(w.m.tasks)
	w.drain("bench")
	for w.m.tasks.Len() > tasks/stays+1 {
		w.apply(tickCmd())
	}
	if left := w.m.tasks.Stats().Blocks; left > maxSparseBlocks+tasks/stays/packed.BlockItems*4 {
		t.Errorf("%d blocks are left for %d tasks", left, w.m.tasks.Len())
	}
	runtime.GC()
	if first.Value() != nil {
		t.Error("the first block is still in memory")
	}
	if n := len(w.drain("later")); n != tasks/stays+1 {
		t.Errorf("%d of the tasks that stayed have run", n)
	}
}

// Packed finished tasks behave as they did before packing, and their memory is freed when they are
// removed.
func TestFinishedTasksArePacked(t *testing.T) {
	w := newTestMachine(t)
	w.raiseLevel()
	w.do(submitCmd(shapedSpecs("keyed", 0, 200)...))
	w.drain("bench")
	before := snapshotBytes(t, w.m)
	packAll(w.m)
	if w.m.tasks.Stats().Items != 200 || !bytes.Equal(before, snapshotBytes(t, w.m)) {
		t.Errorf("%d tasks are packed, or that has changed the snapshot", w.m.tasks.Stats().Items)
	}
	blocks := []weak.Pointer[byte]{watchFirstBlock(w.m.tasks), watchFirstBlock(w.m.requests.Store)}
	for outcome, digest := range map[Outcome]uint64{Duplicate: 1, Conflict: 2} {
		if got := w.do(completeCmd("bench/a", &fsmpb.Completion{Task: 100, Fence: 100, Digest: digest})).Outcomes[0]; got != outcome {
			t.Errorf("a repeated completion with digest %d is %s, want %s", digest, got, outcome)
		}
	}
	w.advance(max(DefaultRetain, KeepRequestID))
	w.do(tickCmd()) // until this entry, the machine references the last events
	runtime.GC()
	if w.m.tasks.Len()+w.m.requests.Len() != 0 || blocks[0].Value() != nil || blocks[1].Value() != nil {
		t.Errorf("%d tasks and %d request ids are left, or their blocks", w.m.tasks.Len(), w.m.requests.Len())
	}
	runtime.KeepAlive(w)
}

// The memory of trimmed tasks is reused, but copies of them stay intact.
func TestTrimmedTaskCopiesSurviveBufferReuse(t *testing.T) {
	w := newTestMachine(t)
	var kept, want []*Task
	for n := range 2 {
		w.apply(submitCmd(shapedSpecs("ordinary", n, 1)...))
		w.drain("bench")
		packAll(w.m)
		want = append(want, w.task(w.m.lastTaskID))
		w.now += DefaultRetain
		for _, e := range w.apply(tickCmd()).Events {
			if e.Kind == TaskTrimmed {
				kept = append(kept, removedTask(t, &e))
			}
		}
	}
	if len(w.m.entryBuffers.buffers) != 1 || !reflect.DeepEqual(kept, want) {
		t.Errorf("with %d buffers the tasks are %+v, want %+v", len(w.m.entryBuffers.buffers), kept, want)
	}
}

// Finished tasks are packed after a grace period, or immediately if they do not all fit into
// memory.
func TestFinishedTasksArePackedAfterGracePeriod(t *testing.T) {
	for above, atOnce := range map[int64]int{32 << 20: 0, 1 << 20: 3000} {
		w := newTestMachine(t)
		w.m.Spill(&Spill{Above: above})
		for n := 0; n < 3000; n += 1000 {
			w.apply(submitCmd(shapedSpecs("ordinary", n, 1000)...))
		}
		w.drain("bench")
		first := w.m.tasks.Stats().Items
		w.now += 2 * finishedGracePeriod
		w.apply(tickCmd())
		if later := w.m.tasks.Stats().Items; first != atOnce || later < 2700 {
			t.Errorf("with %d bytes, %d tasks are packed at once and %d later, want %d and nearly all", above, first, later, atOnce)
		}
	}
}
