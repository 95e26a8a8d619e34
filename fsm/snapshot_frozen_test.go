package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// TestFrozenLocalSnapshots restores the local snapshot of each version, with the pieces that it
// refers to (C5). Like the frozen logs, the snapshots of a released version never change.
func TestFrozenLocalSnapshots(t *testing.T) {
	files, err := filepath.Glob("testdata/v*/snapshot.local")
	if err != nil || len(files) == 0 {
		t.Fatalf("no frozen local snapshots: %v", err)
	}
	for _, file := range files {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		next := func() []byte {
			n, size := binary.Uvarint(b)
			if size <= 0 || n > uint64(len(b)-size) {
				t.Fatalf("%s is cut", file)
			}
			p := b[size : size+int(n)]
			b = b[size+int(n):]
			return p
		}
		local := next()
		full := next()
		disk := new(fakeDisk)
		for len(b) > 0 {
			disk.pieces = append(disk.pieces, next())
		}
		m, err := disk.spill(0).Restore(bytes.NewReader(local))
		if err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		if old := mustRestore(t, full); m.Hash() != old.Hash() || !bytes.Equal(snapshotBytes(t, m), snapshotBytes(t, old)) {
			t.Errorf("%s gives another table than the whole snapshot beside it", file)
		}
		var converted bytes.Buffer
		if err := disk.spill(0).Whole(bytes.NewReader(local), &converted); err != nil || !bytes.Equal(converted.Bytes(), full) {
			t.Errorf("%s made whole has other bytes than the snapshot beside it, %v", file, err)
		}
		for i, piece := range disk.pieces {
			piece[len(piece)/8] ^= 1
			if _, err := disk.spill(0).Restore(bytes.NewReader(local)); !errors.Is(err, ErrCorrupt) {
				t.Errorf("%s with piece %d damaged: %v, want ErrCorrupt", file, i, err)
			}
			piece[len(piece)/8] ^= 1
		}
	}
}

// freezeLocalSnapshot writes one file that contains a small local snapshot with packed tasks and
// request ids, the full snapshot of the same state, and the spilled pieces.
func freezeLocalSnapshot(t *testing.T, dir string) {
	t.Helper()
	w := newTestMachine(t)
	w.raiseLevel()
	specs := benchSpecs(2 * idsPerPage)
	for i, s := range specs {
		s.Payload = binary.BigEndian.AppendUint64(nil, uint64(i))
		if i%50 == 7 {
			s.Labels = []*fsmpb.Label{{Key: "of", Value: "some"}}
			s.RequestId = string(rune('a' + i/50))
		}
	}
	w.apply(submitCmd(specs...))
	w.apply(openCmd(&fsmpb.OpenSession{Worker: "w", Boot: "a", Slots: MaxSlots, Queues: []*fsmpb.QueueWeight{{Queue: "bench"}}}))
	w.now += Second
	var items []*fsmpb.Completion
	for _, task := range w.apply(assignCmd(1, idsPerPage)).Results[0].Tasks {
		items = append(items, &fsmpb.Completion{Task: task.ID, Fence: task.Fence, Digest: 7 * task.ID, Result: []byte("ok")})
	}
	w.apply(completeCmd("w/a", items...))
	disk := new(fakeDisk)
	w.m.Spill(disk.spill(0))
	packAll(w.m)
	w.apply(cancelCmd("", 2*idsPerPage-1))
	local := disk.writeLocal(t, w.m)
	var b []byte
	for _, p := range append([][]byte{local, snapshotBytes(t, w.m)}, disk.pieces...) {
		b = append(binary.AppendUvarint(b, uint64(len(p))), p...)
	}
	if len(disk.pieces) < 2 {
		t.Fatalf("the snapshot names %d pieces, want tasks that wait and others", len(disk.pieces))
	}
	if err := os.WriteFile(filepath.Join(dir, "snapshot.local"), b, 0o644); err != nil {
		t.Fatal(err)
	}
}
