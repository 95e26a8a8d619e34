package fsm

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

const oneDay int64 = 24 * Hour

// newMachineAtLevel returns a state machine at the given feature level, whose only member supports
// the newest level.
func newMachineAtLevel(tb reporter, level uint32) *testMachine {
	w := newTestMachine(tb)
	w.apply(memberCmd(&fsmpb.SetMember{Name: "n1", ServerId: "n1/1", Level: Level}), finalizeCmd(level))
	return w
}

func (w *testMachine) addDead(n, size int) {
	for range n {
		w.do(killCmd("", w.do(submitCmd(&fsmpb.TaskSpec{Payload: make([]byte, size)})).IDs...))
	}
}

func (w *testMachine) deadCount() int { return int(w.m.Queue("default").Counts[Dead]) }

func TestShortRetainKeepsDeadLetters(t *testing.T) {
	for _, level := range []uint32{3, Level} {
		w := newMachineAtLevel(t, level)
		w.addDead(2, 0)
		w.do(queueCmd(&fsmpb.SetQueue{Settings: &fsmpb.QueueSettings{Retain: new(int64(Minute)), RetainCount: new(uint64(0)), RetainBytes: new(uint64(0))}}))
		w.addDead(1, 0)
		w.raiseLevel()
		checkMachine(t, w.m)
		w.advance(13 * oneDay)
		if w.deadCount() != 3 {
			t.Errorf("from level %d: %d of 3 dead letters after 13 days", level, w.deadCount())
		}
		w.advance(oneDay)
		if w.deadCount() != 0 {
			t.Errorf("from level %d: %d dead letters after 14 days", level, w.deadCount())
		}
	}
}

func TestUpgradeKeepsWhatTheQueueAllowed(t *testing.T) {
	w := newMachineAtLevel(t, 2)
	w.do(queueCmd(&fsmpb.SetQueue{Settings: &fsmpb.QueueSettings{RetainBytes: new(uint64(1 << 30))}}))
	w.addDead(130, 512<<10)
	if at3, at4 := w.m.DeadLossAt(3, 0), w.m.DeadLossAt(Level, 0); at3["default"] < 2 || len(at4) != 0 {
		t.Errorf("predicted losses: %v at level 3 and %v at the newest, want some and none", at3, at4)
	}
	w.raiseLevel()
	w.advance(Hour)
	if w.deadCount() != 130 {
		t.Errorf("%d of 130 dead letters after the upgrade", w.deadCount())
	}
}

func TestDeadLossIsPredicted(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newMachineAtLevel(t, rapid.Uint32Range(3, Level).Draw(t, "level"))
		if w.m.atLevel(feature.Archive) && rapid.Bool().Draw(t, "archive") {
			w.apply(archiveCmd(rapid.Int64Range(Hour, 2*oneDay).Draw(t, "period")))
		}
		for range 12 {
			w.addDead(1, rapid.IntRange(0, 50).Draw(t, "size"))
			w.advance(rapid.Int64Range(0, 2).Draw(t, "hours") * Hour)
		}
		age := rapid.Ptr(rapid.Int64Range(Second, oneDay), true)
		c := queueCmd(&fsmpb.SetQueue{Settings: &fsmpb.QueueSettings{
			Retain: age.Draw(t, "retain"), RetainDead: age.Draw(t, "retain_dead"),
			RetainDeadCount: rapid.Ptr(rapid.Uint64Max(14), true).Draw(t, "count"), RetainDeadBytes: rapid.Ptr(rapid.Uint64Max(400), true).Draw(t, "bytes"),
		}})
		w.apply(tickCmd()) // the state machine's time catches up
		predicted := w.m.DeadLossOfQueue(c.GetSetQueue(), w.now)
		if rapid.Bool().Draw(t, "over all queues") {
			c = retentionCmd(rapid.Uint64Max(14).Draw(t, "limit"))
			predicted = w.m.DeadLossOfRetention(c.GetSetRetention())
		}
		w.apply(c, tickCmd())
		if got := (DeadLoss{uint64(12 - w.deadCount()), w.m.archive.Counts[SeriesFailed]}); got != predicted {
			t.Fatalf("the loss is %+v, and %+v was predicted", got, predicted)
		}
	})
}

func TestDeadLossWithPausedQueues(t *testing.T) {
	w := newMachineAtLevel(t, Level)
	w.apply(submitCmd(&fsmpb.TaskSpec{Queue: "other"}), killCmd("", 1))
	w.addDead(5, 0)
	w.m.Rebase(RebasePoint{Index: w.index, Term: 1, Now: w.now, Level: Level, Paused: true})
	limit, resume := retentionCmd(3), &fsmpb.SetQueue{Paused: new(false)}
	byLimit := w.m.DeadLossOfRetention(limit.GetSetRetention()).Removed
	w.apply(limit, tickCmd())
	byResume := w.m.DeadLossOfQueue(resume, w.now).Removed
	w.apply(queueCmd(resume), tickCmd())
	if byLimit != 0 || byResume != 3 || w.deadCount() != 2 {
		t.Errorf("predicted %d for the limit and %d for the resume, and %d are left; want 0, 3 and 2", byLimit, byResume, w.deadCount())
	}
}

func TestPausedRestorePausesRetention(t *testing.T) {
	w := newMachineAtLevel(t, 3)
	w.addDead(3, 0)
	w.now += 20 * oneDay
	if lost := w.m.DeadLossAt(Level, w.now); lost["default"] != 3 {
		t.Errorf("expired dead letters: %v, want 3", lost)
	}
	w.m.Rebase(RebasePoint{Index: w.index, Term: 1, Now: w.now, Level: Level, Paused: true})
	checkMachine(t, w.m)
	w.m = mustRestore(t, snapshotBytes(t, w.m))
	w.apply(queueCmd(&fsmpb.SetQueue{Paused: new(true), Settings: &fsmpb.QueueSettings{RetainDeadCount: new(uint64(2))}}))
	w.advance(Hour)
	if w.deadCount() != 3 || w.m.KeptUntil(w.task(1)) != 0 {
		t.Fatalf("%d of 3 dead letters while the queue is paused, or one has an expiry", w.deadCount())
	}
	resume := &fsmpb.SetQueue{Paused: new(false)}
	all := w.m.DeadLossOfQueue(resume, w.now).Removed
	w.apply(queueCmd(&fsmpb.SetQueue{Settings: &fsmpb.QueueSettings{RetainDead: new(30 * oneDay)}}))
	if one := w.m.DeadLossOfQueue(resume, w.now).Removed; all != 3 || one != 1 {
		t.Errorf("a resume would delete %d, and %d with a longer retention; want 3 and 1", all, one)
	}
	w.apply(queueCmd(resume), queueCmd(&fsmpb.SetQueue{Paused: new(true)}), tickCmd())
	if w.deadCount() != 2 {
		t.Errorf("%d dead letters after a resume and an ordinary pause, want 2", w.deadCount())
	}
}
