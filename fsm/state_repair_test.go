package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// corruptibleState keeps all its tasks and idempotency keys in blocks whose bytes a test can
// change.
type corruptibleState struct {
	*Machine
	pieces [][]byte
}

func newCorruptibleState(entries int) *corruptibleState {
	s := &corruptibleState{Machine: New()}
	s.Spill(&Spill{Eager: true, Keep: func(b []byte) io.ReaderAt {
		s.pieces = append(s.pieces, bytes.Clone(b))
		return bytes.NewReader(s.pieces[len(s.pieces)-1])
	}})
	for range entries {
		submit := new(fsmpb.Submit)
		for i := range 3 {
			key := fmt.Sprint("key-", s.index, "-", i)
			submit.Tasks = append(submit.Tasks, &fsmpb.TaskSpec{Queue: "q", Kind: "k", Payload: []byte("payload of " + key), RequestId: key})
		}
		s.apply(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: submit}})
	}
	return s
}

func (s *corruptibleState) apply(c *fsmpb.Command) {
	s.Apply(s.index+1, 1, &Entry{Level: 1, Term: 1, Now: s.now + Second, Commands: []*fsmpb.Command{c}})
}

func (s *corruptibleState) corruptBlocks() (all []DiskBlock) {
	var buf []byte
	for b, at, ok := s.NextDiskBlock(0); ok; b, at, ok = s.NextDiskBlock(at) {
		if b.Check(&buf) != nil {
			all = append(all, b)
		}
	}
	return all
}

func (s *corruptibleState) fullSnapshot(t *testing.T) []byte {
	t.Helper()
	var b bytes.Buffer
	if _, err := s.Snapshot().WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// A flipped bit in any byte of any block is detected, and a peer's copy repairs it.
func TestEveryByteOfABlockIsRepaired(t *testing.T) {
	peer := newCorruptibleState(3)
	want := peer.fullSnapshot(t)
	if len(peer.pieces) != 6 {
		t.Fatalf("%d blocks, want one of tasks and one of keys for each entry", len(peer.pieces))
	}
	for piece, content := range peer.pieces {
		for at := range content {
			s := newCorruptibleState(3)
			s.pieces[piece][at] ^= 1 << (at % 8)
			found := s.corruptBlocks()
			if len(found) != 1 {
				t.Fatalf("byte %d of block %d: %d blocks are found damaged", at, piece, len(found))
			}
			wanted := s.Salvage(found[0])
			items, err := peer.Supply(wanted)
			if err != nil || wanted.Len() != 1 || !s.Repair(found[0], items) {
				t.Fatalf("byte %d of block %d: %+v is not repaired: %v", at, piece, wanted, err)
			}
			if len(s.corruptBlocks()) > 0 || s.Hash() != peer.Hash() || !bytes.Equal(s.fullSnapshot(t), want) {
				t.Fatalf("byte %d of block %d: the tables differ after the repair", at, piece)
			}
		}
	}
}

// A peer does not supply items that it cannot read itself, and corruption in transit is detected.
func TestRepairTakesOnlyIntactCopies(t *testing.T) {
	s := newCorruptibleState(2)
	peer := newCorruptibleState(2)
	intact := newCorruptibleState(2)
	s.pieces[0][10] ^= 1
	peer.pieces[0][10] ^= 1
	block := s.corruptBlocks()[0]
	wanted := s.Salvage(block)
	if items, err := peer.Supply(wanted); err != nil || s.Repair(block, items) {
		t.Fatalf("repaired from a table with the same damage: %v", err)
	}
	items, _ := intact.Supply(wanted)
	for at := range items {
		garbled := bytes.Clone(items)
		garbled[at] ^= 4
		if s.Repair(block, garbled) {
			t.Fatalf("repaired from a copy whose byte %d is wrong", at)
		}
	}
	if !s.Repair(block, items) || !bytes.Equal(s.fullSnapshot(t), intact.fullSnapshot(t)) {
		t.Error("not repaired from an intact copy")
	}
}

func TestCheckReadsTheBlocksOfALocalSnapshot(t *testing.T) {
	s := newCorruptibleState(2)
	var named []io.ReaderAt
	var local bytes.Buffer
	_, err := s.Snapshot().WriteLocal(&local, Local{Name: func(piece io.ReaderAt) ([]byte, error) {
		named = append(named, piece)
		return []byte{byte(len(named) - 1)}, nil
	}})
	if err != nil {
		t.Fatal(err)
	}
	files := &Spill{Open: func(name []byte) (io.ReaderAt, error) { return named[name[0]], nil }}
	total := 0
	check := func() error {
		return files.Check(bytes.NewReader(local.Bytes()), func(n int) error { total += n; return nil })
	}
	if err := check(); err != nil || int64(total) != s.PackedBytes() {
		t.Fatalf("read %d of %d bytes: %v", total, s.PackedBytes(), err)
	}
	for i, piece := range s.pieces {
		piece[len(piece)-1] ^= 1
		if err := check(); !errors.Is(err, ErrCorrupt) {
			t.Errorf("with block %d damaged: %v", i, err)
		}
		piece[len(piece)-1] ^= 1
	}
}
