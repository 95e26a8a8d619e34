package fsm

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// TestRebaseVoidsOldNumbers rebases a state that has every kind of attempt. No old fencing token
// stays valid (S6), no number is reused, and every task that was running waits at its old position.
func TestRebaseVoidsOldNumbers(t *testing.T) {
	m, err := Restore(bytes.NewReader(snapshotBytes(t, newPopulatedState(t).m)))
	if err != nil {
		t.Fatal(err)
	}
	var open []*Task
	m.tasks.Scan(func(_ uint64, task *Task) bool {
		if task.Fence != 0 && (task.State == Running || task.Redeemable) { // a broadcast itself has no fence
			open = append(open, task)
		}
		return true
	})
	if len(open) < 2 {
		t.Fatalf("only %d attempts to void", len(open))
	}
	fence, task := m.lastFence, m.lastTaskID
	const day = 86_400_000_000 // microseconds
	m.Rebase(RebasePoint{Index: 5000, Term: 9, Now: fenceOrigin + 24*Hour})

	if m.lastFence != day || m.lastTaskID != rebaseIDStep || m.lastTaskID <= task || m.lastFence <= fence {
		t.Errorf("fence %d became %d, task id %d became %d", fence, m.lastFence, task, m.lastTaskID)
	}
	if index, term, _ := m.Position(); index != 5000 || term != 9 {
		t.Errorf("position %d of term %d", index, term)
	}
	if _, sessions, _ := m.Counts(); sessions != 0 || m.members.Len() != 0 {
		t.Errorf("%d sessions and %d members of the old cluster are left", sessions, m.members.Len())
	}
	index := uint64(5000)
	apply := func(c *fsmpb.Command) *Applied {
		index++
		return m.Apply(index, 9, &Entry{Level: 1, Term: 9, Now: m.now, Commands: []*fsmpb.Command{c}})
	}
	for _, old := range open {
		now, _ := m.tasks.Get(old.ID)
		if now.State == Running || now.State == Stopping || now.Redeemable {
			t.Errorf("task %d is %v, redeemable %v", old.ID, now.State, now.Redeemable)
		}
		a := apply(completeCmd(old.Worker+"/"+old.Boot, &fsmpb.Completion{Task: old.ID, Fence: old.Fence, Digest: 1}))
		if o := a.Results[0].Outcomes[0]; o == Accepted || o == Duplicate {
			t.Errorf("fence %d of task %d was answered with outcome %d", old.Fence, old.ID, o)
		}
		if after, _ := m.tasks.Get(old.ID); after.State == Succeeded {
			t.Errorf("task %d was completed with a fence of the old cluster", old.ID)
		}
	}
	m2, err := Restore(bytes.NewReader(snapshotBytes(t, m)))
	if err != nil || !bytes.Equal(snapshotBytes(t, m2), snapshotBytes(t, m)) {
		t.Errorf("the new table is not what its snapshot restores (C3): %v", err)
	}
	m.Rebase(RebasePoint{Index: 9000, Term: 9}) // a clock at 1970 does not lower the fencing tokens
	if m.lastFence != day+minFenceStep {
		t.Errorf("the fence is %d", m.lastFence)
	}
	if m.NeverUsed() || !New().NeverUsed() {
		t.Error("Untouched tells a used table from a new one wrongly")
	}
}

// A cluster keeps its own tokens when it restores another cluster's state, and renumbers them so
// that they cannot be confused with the backup's. The backup's tokens are kept only on request.
func TestRebaseTokens(t *testing.T) {
	set := func(w *testMachine, name, line string) {
		w.do(tokenCmd(&fsmpb.SetToken{Name: name, Rights: []string{"submit"}, Secrets: []*fsmpb.TokenSecret{newTestSecret(line, 0)}}))
	}
	old, own := newTestMachine(t), newTestMachine(t)
	old.raiseLevel()
	own.raiseLevel()
	set(old, "ci", "a")
	set(old, "moved", "x")
	set(old, "gone", "b")
	old.do(old.asToken(submitCmd(&fsmpb.TaskSpec{}), "gone", 0))
	set(own, "ci", "c")
	set(own, "admin", "x")
	copied := snapshotBytes(t, old.m)
	old.do(removeTokenCmd("gone", false)) // after the backup
	for _, tt := range []struct {
		keep bool
		want string
	}{{false, "[admin ci]"}, {true, "[admin ci gone]"}} {
		m := mustRestore(t, copied)
		m.Rebase(RebasePoint{Index: 5000, Term: 9, Tokens: own.m.Tokens(), KeepTokens: tt.keep})
		var names []string
		for token := range m.Tokens().All() {
			names = append(names, token.Name)
			if token.Name != "gone" && token.Number <= rebaseIDStep {
				t.Errorf("keep %v: %s has number %d, which the old cluster may have given", tt.keep, token.Name, token.Number)
			}
		}
		if got := fmt.Sprint(names); got != tt.want {
			t.Errorf("keep %v: tokens %s, want %s", tt.keep, got, tt.want)
		}
		if a, c := newTestSecret("a", 0), newTestSecret("c", 0); m.Tokens().WithID([16]byte(a.Id)) != nil || m.Tokens().WithID([16]byte(c.Id)) == nil {
			t.Errorf("keep %v: ci has the old cluster's line", tt.keep)
		}
		checkMachine(t, m)
	}
}

// Fencing tokens stay exact as JavaScript numbers. They still increase in a state that an older
// version has restored.
func TestRebasedFence(t *testing.T) {
	const century = 100 * 365 * 24 * Hour
	if got := rebasedFence(1<<40, fenceOrigin+century); got > maxExactFence {
		t.Errorf("after a century the fences continue at %d", got)
	}
	const old = 200_000<<legacyFenceCounterBits + 17
	for now, want := range map[int64]uint64{0: 200_001 << legacyFenceCounterBits, fenceOrigin + 300_000*legacyFenceInterval: 300_000 << legacyFenceCounterBits} {
		if got := rebasedFence(old, now); got != want {
			t.Errorf("at %d: %d, want %d", now, got, want)
		}
	}
}

// A backup from the middle of a deployment has sessions with and without a schedule.
func TestRebaseMakesNoScheduleDormant(t *testing.T) {
	w := newMachineAtLevel(t, Level)
	queues := []*fsmpb.QueueWeight{{Queue: "shop", Weight: 1}}
	w.apply(
		openCmd(&fsmpb.OpenSession{Worker: "old", Boot: "b", Slots: 1, Queues: queues, App: "shop", Schedules: map[string]string{"report": "r1"}}),
		openCmd(&fsmpb.OpenSession{Worker: "new", Boot: "b", Slots: 1, Queues: queues, App: "shop"}),
		scheduleCmd(&fsmpb.SetSchedule{Schedule: "report", Cron: "x", App: "shop", Revision: "r1", Task: &fsmpb.TaskSpec{Queue: "shop"}}))
	w.m.Rebase(RebasePoint{Index: w.index, Term: 1, Now: w.now, Level: Level})
	if s, _ := w.m.schedules.records.Get("report"); s.DormantSince != 0 {
		t.Error("the restore has made the schedule dormant")
	}
}
