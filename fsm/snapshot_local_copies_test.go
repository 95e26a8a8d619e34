package fsm

import (
	"bytes"
	"io"
	"runtime"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/packed"
)

// newStateWithSucceededTasks returns a state with packed, succeeded tasks, of which a few have a
// label.
func newStateWithSucceededTasks(tb testing.TB) *testMachine {
	tb.Helper()
	w := newTestMachine(tb)
	w.raiseLevel()
	w.apply(openCmd(&fsmpb.OpenSession{Worker: "w", Boot: "a", Slots: MaxSlots, Queues: []*fsmpb.QueueWeight{{Queue: "bench"}}}))
	for range 32 {
		specs := benchSpecs(500)
		for _, s := range specs {
			s.Payload, s.Retain = make([]byte, 200), new(int64(Hour))
		}
		specs[7].Labels = []*fsmpb.Label{{Key: "of", Value: "some"}}
		w.apply(submitCmd(specs...))
		var items []*fsmpb.Completion
		for _, task := range w.apply(assignCmd(1, MaxSlots)).Results[0].Tasks {
			items = append(items, &fsmpb.Completion{Task: task.ID, Fence: task.Fence, Digest: 1})
		}
		w.apply(completeCmd("w/a", items...))
	}
	packAll(w.m)
	return w
}

// A local snapshot allocates far less memory than the size of the blocks that it writes.
func TestBlocksShareABuffer(t *testing.T) {
	s := newStateWithSucceededTasks(t).m.Snapshot()
	piece := bytes.NewReader(nil)
	kept := uint64(0)
	if _, err := s.WriteTo(io.Discard); err != nil { // triggers protobuf's lazy initialization
		t.Fatal(err)
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := s.WriteLocal(io.Discard, Local{
		Keep: func(b []byte) io.ReaderAt {
			kept += uint64(len(b))
			return piece
		},
		Name: func(io.ReaderAt) ([]byte, error) { return nil, nil },
	})
	runtime.ReadMemStats(&after)
	if took := after.TotalAlloc - before.TotalAlloc; err != nil || took > kept/2 {
		t.Errorf("%d bytes were allocated for blocks of %d, %v", took, kept, err)
	}
}

// Each snapshot reads back a few disk copies of blocks, so that eventually no snapshot refers to a
// corrupt copy.
func TestCorruptDiskCopiesAreRewritten(t *testing.T) {
	disk, w := new(fakeDisk), newStateWithSucceededTasks(t)
	disk.writeLocal(t, w.m)
	size, damaged := disk.bytesWritten, 0
	for _, piece := range disk.pieces[10:] {
		piece[100] ^= 1
		damaged += len(piece)
	}
	for disk.turn = range packed.SnapshotsPerCheck {
		disk.bytesRead = 0
		disk.writeLocal(t, w.m)
		if disk.bytesRead > size/4 {
			t.Errorf("snapshot %d read %d of %d bytes", disk.turn, disk.bytesRead, size)
		}
	}
	if disk.bytesWritten != size+damaged {
		t.Errorf("%d bytes were kept anew, want %d", disk.bytesWritten-size, damaged)
	}
	disk.restore(t, w.m, 0)
}
