package fsm

import (
	"bytes"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// join implements Spill.Join. The bytes that it copies do not count as written.
func (d *fakeDisk) join(sections []*io.SectionReader) io.ReaderAt {
	var b bytes.Buffer
	for _, s := range sections {
		_, _ = b.ReadFrom(s)
	}
	d.pieces = append(d.pieces, b.Bytes())
	return d.piece(len(d.pieces) - 1)
}

// From level 5 on, a payload is written again only if it has changed.
func TestChangesSharePayloads(t *testing.T) {
	for _, size := range []int{minSharedPayloadBytes, largePayloadBytes} {
		for _, raised := range []bool{false, true} {
			disk := new(fakeDisk)
			w := newSpilledState(t, disk, size)
			w.m.Spill(&Spill{Keep: disk.keep, Join: disk.join})
			if raised {
				w.raiseLevel()
			}
			w.m.setStoresExclusive(true)
			before, want := disk.bytesWritten, map[uint64][]byte{}
			for _, i := range rand.New(rand.NewPCG(1, 2)).Perm(idsPerPage / 4) {
				for id := uint64(4*i + 1); id <= uint64(4*i+3); id++ {
					task := *w.task(id)
					if id == 6 {
						task.Payload = bytes.Repeat([]byte("x"), size)
					}
					w.m.tasks.Set(id, &task)
					want[id] = task.Payload
				}
			}
			if err := w.m.Repack(w.m.StaleBlocks()); err != nil || len(w.m.StaleBlocks())+w.m.tasks.Stats().SharedPayloads > 0 {
				t.Errorf("stale blocks or origins are left: %v", err)
			}
			if written := disk.bytesWritten - before; raised != (written < idsPerPage*size/2) {
				t.Errorf("%d bytes were written for payloads of %d, at the newest level: %t", written, size, raised)
			}
			for id, payload := range want {
				if !bytes.Equal(w.task(id).Payload, payload) {
					t.Fatalf("task %d has another payload", id)
				}
			}
		}
	}
}

// Repack spills the blocks that stayed in memory while the disk was full.
func TestRepackEmptiesMemory(t *testing.T) {
	disk := &fakeDisk{full: true}
	w := newSpilledState(t, disk, largePayloadBytes)
	disk.full = false
	if err := w.m.Repack(w.m.StaleBlocks()); err != nil || w.m.tasks.Stats().MemoryBytes > 2*MaxPayload {
		t.Errorf("%d bytes are still in memory: %v", w.m.tasks.Stats().MemoryBytes, err)
	}
}

// Bulk work on large tasks is spread over several entries.
func TestEntriesReadBoundedBytes(t *testing.T) {
	const maxPerEntry = MaxTransitions * bytesPerTransition / MaxPayload
	w, payload := newTestMachine(t), make([]byte, MaxPayload)
	w.raiseLevel()
	for range maxPerEntry + 2 {
		w.apply(submitCmd(&fsmpb.TaskSpec{Queue: "q", Kind: "k", Payload: payload, Delay: Hour}))
	}
	w.now += Hour
	all := &fsmpb.TaskFilter{Queue: "q"}
	for _, c := range []*fsmpb.Command{
		tickCmd(),
		sweepCmd(&fsmpb.Sweep{What: all, Action: uint32(SweepUpdate), Change: &fsmpb.Change{Priority: new(int32(1))}}),
		sweepCmd(&fsmpb.Sweep{What: all}),
		{Kind: &fsmpb.Command_DeleteQueue{DeleteQueue: &fsmpb.DeleteQueue{Queue: "q", Records: true}}},
	} {
		w.apply(c)
		if w.m.NextDue() != w.now {
			t.Errorf("%v has done all in one entry", c)
		}
		w.apply(tickCmd())
	}
	if n := w.m.tasks.Len(); n > 0 {
		t.Errorf("%d tasks are left", n)
	}
}
