package fsm

import (
	"bytes"
	"strconv"
	"testing"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func tickCommand() *fsmpb.Command {
	return &fsmpb.Command{Kind: &fsmpb.Command_Tick{Tick: new(fsmpb.Tick)}}
}

// TestDueTasksStayPacked compares a state whose delayed tasks are on disk with one whose tasks are
// unpacked records.
func TestDueTasksStayPacked(t *testing.T) {
	for name, tt := range map[string]struct {
		change        func(i int, s *fsmpb.TaskSpec)
		reads, writes bool
	}{
		"ordinary":        {change: func(i int, s *fsmpb.TaskSpec) { s.Priority = new(int32(i % 3)) }},
		"concurrency key": {change: func(i int, s *fsmpb.TaskSpec) { s.ConcurrencyKey = strconv.Itoa(i) }, reads: true},
		"unique key":      {change: func(i int, s *fsmpb.TaskSpec) { s.UniqueKey = strconv.Itoa(i) }, reads: true},
		"large":           {change: func(i int, s *fsmpb.TaskSpec) { s.Payload = make([]byte, i%2*bytesPerTransition) }, reads: true},
		"expires later":   {change: func(_ int, s *fsmpb.TaskSpec) { s.ExpiresIn = Hour }, reads: true},
		"has expired":     {change: func(_ int, s *fsmpb.TaskSpec) { s.ExpiresIn = Second / 2 }, reads: true, writes: true},
	} {
		t.Run(name, func(t *testing.T) {
			records := newTestMachine(t)
			packed := newTestMachine(t)
			disk := new(fakeDisk)
			records.raiseLevel()
			packed.raiseLevel()
			packed.m.Spill(disk.spill(0))
			both := func(c *fsmpb.Command) {
				t.Helper()
				records.now += Second
				e := &Entry{Level: 1, Term: 1, Now: records.now, Commands: []*fsmpb.Command{c}}
				records.applyDecoded(e)
				packed.applyDecoded(e)
				packAll(packed.m)
				if records.m.Hash() != packed.m.Hash() || records.m.workBudget != packed.m.workBudget {
					t.Fatal("the tables differ")
				}
			}
			specs := shapedSpecs("keyed", 0, rowsAhead+100)
			for i, s := range specs {
				s.Delay = 1 + int64(i*7919%1000)
				tt.change(i, s)
			}
			both(submitCmd(specs...))
			packed.m = disk.restore(t, packed.m, 0)
			read, kept := disk.bytesRead, disk.bytesWritten
			both(tickCommand())
			if reads, writes := disk.bytesRead > read, disk.bytesWritten > kept; reads != tt.reads || writes != tt.writes || packed.m.tasks.Stats().Outlines > 0 {
				t.Errorf("read: %t, written: %t, outlines: %v", reads, writes, packed.m.tasks.Stats().Outlines)
			}
			packed.m = disk.restore(t, packed.m, 0)
			both(openCmd(&fsmpb.OpenSession{Worker: "w", Boot: "a", Slots: 100, Queues: []*fsmpb.QueueWeight{{Queue: specs[0].Queue}}}))
			both(assignCmd(1, 100))
			if err := packed.m.Repack(packed.m.StaleBlocks()); err != nil || !bytes.Equal(snapshotBytes(t, packed.m), snapshotBytes(t, records.m)) {
				t.Errorf("the snapshots differ: %v", err)
			}
		})
	}
}

// A corrupt task that becomes ready after a peer has supplied its copy is still ready after the
// repair.
func TestRepairKeepsTheMark(t *testing.T) {
	s, peer := newCorruptibleState(0), newCorruptibleState(0)
	for _, x := range []*corruptibleState{s, peer} {
		x.level = Level
		x.apply(submitCmd(&fsmpb.TaskSpec{Delay: 1}))
	}
	s.pieces[0][10] ^= 1
	block := s.corruptBlocks()[0]
	items, _ := peer.Supply(s.Salvage(block))
	s.apply(tickCommand())
	peer.apply(tickCommand())
	if !s.Repair(block, items) || s.taskMetadata(1).State != Ready || !bytes.Equal(s.fullSnapshot(t), peer.fullSnapshot(t)) {
		t.Error("the tables differ after the repair")
	}
}

// Locations are not marked below feature.MarkedRows, because an older version may have to read the
// local snapshot.
func TestNoMarksBelowFeatureLevel(t *testing.T) {
	s := newCorruptibleState(0)
	s.level = feature.MarkedRows - 1
	s.apply(submitCmd(&fsmpb.TaskSpec{Delay: 1}))
	s.apply(tickCommand())
	if len(s.pieces) != 2 || s.taskMetadata(1).State != Ready {
		t.Errorf("the task is %s after %d writes, want that it is rewritten as ready", s.taskMetadata(1).State, len(s.pieces))
	}
}
