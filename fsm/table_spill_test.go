package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// fakeDisk keeps payloads for a Spill.
type fakeDisk struct {
	pieces     [][]byte
	kept, read int // bytes
	full       bool
	turn       uint32
}

func (d *fakeDisk) keep(b []byte) io.ReaderAt {
	if d.full {
		return nil
	}
	d.pieces = append(d.pieces, bytes.Clone(b))
	d.kept += len(b)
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

// spill returns a Spill that keeps and finds pieces on the disk.
func (d *fakeDisk) spill(above int64) *Spill {
	return &Spill{Above: above, Keep: d.keep, Open: func(name []byte) (io.ReaderAt, error) {
		i := int(binary.BigEndian.Uint32(name))
		if i >= len(d.pieces) || d.pieces[i] == nil {
			return nil, errors.New("no such piece")
		}
		return d.piece(i), nil
	}}
}

// local returns a table's local snapshot.
func (d *fakeDisk) local(t reporter, m *Machine) []byte {
	t.Helper()
	var b bytes.Buffer
	n, err := m.Snapshot().WriteLocal(&b, Local{Turn: d.turn, Keep: d.keep, Name: func(piece io.ReaderAt) ([]byte, error) {
		return binary.BigEndian.AppendUint32(nil, uint32(piece.(countingReader).number)), nil
	}})
	if err != nil || n != int64(b.Len()) {
		t.Fatalf("write a local snapshot: %d of %d bytes, %v", n, b.Len(), err)
	}
	return b.Bytes()
}

// restore returns the table that a table's local snapshot gives.
func (d *fakeDisk) restore(t reporter, m *Machine, above int64) *Machine {
	t.Helper()
	local := d.local(t, m)
	restored, err := d.spill(above).Restore(bytes.NewReader(local))
	if err != nil {
		t.Fatalf("restore a local snapshot: %v", err)
	}
	var whole bytes.Buffer
	if err := d.spill(above).Whole(bytes.NewReader(local), &whole); err != nil || !bytes.Equal(whole.Bytes(), snapshotBytes(t, m)) {
		t.Fatalf("a local snapshot made whole has %d bytes, the table's other ones, %v", whole.Len(), err)
	}
	return restored
}

func (r countingReader) ReadAt(b []byte, at int64) (int, error) {
	r.disk.read += len(b)
	return r.ReaderAt.ReadAt(b, at)
}

// spilledTable returns a table whose tasks have payloads of this size that begin with the id, all
// of them packed with a spill to disk.
func spilledTable(t *testing.T, disk *fakeDisk, size int) *table {
	t.Helper()
	w := newTable(t)
	specs := benchSpecs(tableTasks)
	for i, s := range specs {
		s.Payload = binary.BigEndian.AppendUint64(make([]byte, 0, size), uint64(i+1))[:size]
	}
	w.do(submitCmd(specs...))
	w.m.tasks.pack(0, func(*Options) bool { return true }, &Spill{Keep: disk.keep})
	return w
}

// TestSpilledPayloads: large payloads are spilled, too, and who reads a single task gets its own.
// Without room on disk they stay where they were.
func TestSpilledPayloads(t *testing.T) {
	const size = 12 << 10
	for _, full := range []bool{false, true} {
		disk := &fakeDisk{full: full}
		w := spilledTable(t, disk, size)
		want := (tableTasks-pageTasks)*size + spilledTail // the first page lacks id 0
		if full {
			want = 0
		}
		if disk.kept != want {
			t.Errorf("%d bytes are on disk, want %d", disk.kept, want)
		}
		disk.read = 0
		ids := []uint64{100, 17, 101, 250}
		for _, id := range ids {
			if p := w.task(id).Payload; len(p) != size || cap(p) > size+size/4 || binary.BigEndian.Uint64(p) != id {
				t.Errorf("task %d has a payload of %d bytes that begins with %x", id, len(p), p[:8])
			}
		}
		if most := len(ids) * (size + spilledTail); disk.read > most {
			t.Errorf("%d bytes were read for %d tasks, want at most %d", disk.read, len(ids), most)
		}
		disk.read = 0
		since := w.m.tasks.eligibleAt(100)
		if disk.read > spilledPageBytes || !w.m.Ready(100) {
			t.Errorf("%d bytes were read to know since when task 100 waits", disk.read)
		}
		if want := w.task(100).EligibleAt; since != want || since == 0 {
			t.Errorf("task 100 waits since %d, want %d", since, want)
		}
	}
}

// TestSweepOfSpilledTasks: a sweep reads tasks from disk once, and each keeps its own payload.
func TestSweepOfSpilledTasks(t *testing.T) {
	const size = 100
	disk := new(fakeDisk)
	w := spilledTable(t, disk, size)
	disk.read = 0
	w.do(sweepCmd(&fsmpb.Sweep{What: &fsmpb.TaskFilter{Queue: "bench"}}))
	if disk.read == 0 || disk.read > disk.kept {
		t.Errorf("%d bytes were read to cancel tasks that have %d", disk.read, disk.kept)
	}
	for id := uint64(1); id <= tableTasks; id++ {
		if task := w.task(id); task.State != Cancelled || len(task.Payload) != size || binary.BigEndian.Uint64(task.Payload) != id {
			t.Errorf("task %d is %v with a payload of %x", id, task.State, task.Payload)
		}
	}
}

// TestLostPayloads: a table whose payloads have changed on disk does not go on, and says so before it
// panics. A snapshot of it returns the error.
func TestLostPayloads(t *testing.T) {
	disk := new(fakeDisk)
	w := spilledTable(t, disk, 300)
	disk.pieces[0][5000] ^= 1
	w.task(17) // of another page
	var lost *SpillError
	w.m.tasks.tables[0].packed[1].by.Lost = func(err *SpillError) { lost = err }
	if _, err := w.m.Snapshot().WriteTo(io.Discard); !errors.As(err, new(*SpillError)) || lost != nil {
		t.Errorf("a snapshot of a damaged payload: %v, the table is told %v", err, lost)
	}
	defer func() {
		if err, _ := recover().(*SpillError); err == nil || err != lost || !strings.Contains(err.Error(), "--rejoin") {
			t.Errorf("a damaged payload: %v, before it %v", err, lost)
		}
	}()
	for id := uint64(pageTasks); id < tableTasks; id++ {
		w.task(id)
	}
}

// TestLostTime: a time that has changed on disk decides nothing, also in a table that was restored.
func TestLostTime(t *testing.T) {
	const id = 100
	disk := new(fakeDisk)
	w := spilledTable(t, disk, 8)
	tables := map[string]*Machine{"spilled": w.m, "restored": disk.restore(t, w.m, 0)}
	for name, m := range tables {
		for id := uint64(1); id < tableTasks; id++ {
			if got, want := m.tasks.eligibleAt(id), w.task(id).EligibleAt; got != want {
				t.Fatalf("%s: task %d waits since %d, want %d", name, id, got, want)
			}
		}
	}
	piece := disk.pieces[0]
	piece[len(piece)-spilledTail+spilledStarts+id*spilledTask] ^= 1
	for name, m := range tables {
		t.Run(name, func(t *testing.T) {
			defer func() {
				if _, ok := recover().(*SpillError); !ok {
					t.Error("a damaged time was used")
				}
			}()
			m.tasks.eligibleAt(id)
		})
	}
}

// TestLargePayloadsSpillEarly: a queue that alone has more bytes than stay in memory need not have many
// tasks for them to go to disk, and they start with their own payloads. A small queue beside it stays.
func TestLargePayloadsSpillEarly(t *testing.T) {
	disk := new(fakeDisk)
	w := newTable(t)
	w.m.Spill(disk.spill(1 << 20))
	payload := func(id uint64) []byte { return bytes.Repeat(binary.BigEndian.AppendUint64(nil, id), int(id%700)) }
	fill := func(queue string, payload func(uint64) []byte) {
		for range 2 * spillAfter / tableTasks {
			specs := benchSpecs(tableTasks)
			for i, s := range specs {
				s.Queue, s.Payload = queue, payload(w.m.lastTask+uint64(i)+1)
			}
			w.apply(submitCmd(specs...))
		}
	}
	fill("large", payload)
	fill("small", func(uint64) []byte { return []byte("x") })
	if n := w.m.Snapshot().LocalTasks(); n < spillAfter || n > spillAfter+tableTasks {
		t.Fatalf("%d tasks are on disk, want those of one queue behind its first %d", n, spillAfter)
	}
	w.apply(openCmd(&fsmpb.OpenSession{Worker: "w", Boot: "a", Slots: MaxSlots, Queues: []*fsmpb.QueueWeight{{Queue: "large"}}}))
	for range 2 * spillAfter / tableTasks {
		var items []*fsmpb.Completion
		for _, task := range w.apply(assignCmd(1, tableTasks)).Results[0].Tasks {
			if !bytes.Equal(task.Payload, payload(task.ID)) {
				t.Fatalf("task %d starts with another payload", task.ID)
			}
			items = append(items, &fsmpb.Completion{Task: task.ID, Fence: task.Fence})
		}
		w.apply(completeCmd("w/a", items...))
	}
	if n := w.m.EndedTasks(); n != 2*spillAfter {
		t.Errorf("%d tasks have run, want %d", n, 2*spillAfter)
	}
	check(t, w.m)
}

// TestLostOffsets: a single task is not read by offsets that have changed on disk.
func TestLostOffsets(t *testing.T) {
	const id = 100
	disk := new(fakeDisk)
	packed := spilledTable(t, disk, 8).m.tasks.tables[0].packed[pageOf(id)]
	offsets := disk.pieces[0][packed.size+4*id:]
	for bit := range 64 {
		offsets[bit/8] ^= 1 << (bit % 8)
		if err := packed.readSpilled(new(Task), id); err == nil {
			t.Errorf("bit %d has changed unnoticed", bit)
		}
		offsets[bit/8] ^= 1 << (bit % 8)
	}
}
