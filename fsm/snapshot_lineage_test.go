package fsm

import (
	"fmt"
	"testing"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// restoreBackup restores and rebases a backup of w. It returns the result after a round trip
// through a snapshot.
func (w *testMachine) restoreBackup(f RebasePoint) *testMachine {
	w.Helper()
	m := mustRestore(w, snapshotBytes(w, w.m))
	f.Index, f.Term = 1, 1
	m.Rebase(f)
	checkMachine(w, m)
	again := mustRestore(w, snapshotBytes(w, m))
	if again.Hash() != m.Hash() {
		w.Fatal("a snapshot changes the hash of a restored table (C3)")
	}
	return &testMachine{reporter: w.reporter, m: again, index: 1, now: max(w.now, f.Now)}
}

func TestRestoresShareNoNumbers(t *testing.T) {
	for name, clocks := range map[string][2]int64{
		"a second apart":      {testStartTime + Hour, testStartTime + Hour + Second},
		"behind the backup":   {testStartTime - Hour, testStartTime - Minute},
		"never set":           {0, 0},
		"after two centuries": {testStartTime + Hour, testStartTime + 200*365*24*Hour},
	} {
		t.Run(name, func(t *testing.T) {
			old := newTestMachine(t)
			old.raiseLevel()
			old.do(submitCmd(&fsmpb.TaskSpec{}))
			for generation := range int64(3) { // the later backups are of restored clusters
				var both [2]*testMachine
				for i, now := range clocks {
					w := old.restoreBackup(RebasePoint{Now: now + generation*Minute, RestoreID: fmt.Sprint(generation, i)})
					id := w.do(submitCmd(&fsmpb.TaskSpec{})).IDs[0]
					if id <= old.m.lastTaskID || w.m.lastFence <= old.m.lastFence || max(id, w.m.lastFence) > maxExactFence {
						t.Errorf("id %d and fence %d follow %d and %d (S6)", id, w.m.lastFence, old.m.lastTaskID, old.m.lastFence)
					}
					for task, want := range map[uint64]bool{1: true, 2: false, old.m.lastTaskID: true, old.m.lastTaskID + 1: false, id - 1: false, id: true} {
						_, known := w.m.Task(task)
						if _, o := w.m.findTask(task); known != want || (o != UnknownTask) != want {
							t.Errorf("task %d is known: %v, with outcome %v", task, known, o)
						}
					}
					if mark := w.m.RestoreMark(); mark == 0 || mark == old.m.RestoreMark() {
						t.Errorf("mark %d follows %d", mark, old.m.RestoreMark())
					}
					both[i] = w
				}
				a, b := both[0].m, both[1].m
				for _, n := range [][2]uint64{{a.lastTaskID, b.lastTaskID}, {a.lastFence, b.lastFence}, {a.batches.lastID, b.batches.lastID}, {a.sessions.lastID, b.sessions.lastID}, {a.sweeps.lastID, b.sweeps.lastID}} {
					if max(n[0], n[1])-min(n[0], n[1]) < 1_000_000 || (clocks[0] > testStartTime && n[1] < n[0]) {
						t.Errorf("two restores continue at %d", n)
					}
				}
				old = both[0]
			}
		})
	}
}

// Logs of released versions contain restores at level 3, so the result of such a restore is frozen.
func TestRestoreWithoutIdentity(t *testing.T) {
	m := newTestMachine(t).restoreBackup(RebasePoint{Now: fenceOrigin + 24*Hour, Level: feature.LoggedRestore, RestoreID: "a", Pushes: []*Push{{Addr: "a:1"}}}).m
	if _, known := m.Task(7); !known || m.lastTaskID != 1_000_000_000 || m.lastFence != 86_400_000_000 || m.restoreHistory != nil || m.sessions.pushAddresses.Len() > 0 {
		t.Errorf("ids continue at %d and fences at %d, with the lineage %v", m.lastTaskID, m.lastFence, m.restoreHistory)
	}
}

func TestRetriedCallsAfterRestore(t *testing.T) {
	send := func(w *testMachine, client byte, repeat bool) Result {
		c := submitCmd(&fsmpb.TaskSpec{})
		c.Call = &fsmpb.Call{Client: []byte{15: client}, Seq: 5, AckedBelow: 5, Repeat: repeat}
		return w.do(c)
	}
	old := newTestMachine(t)
	old.raiseLevel()
	first := send(old, 1, false)
	w := old.restoreBackup(RebasePoint{Now: testStartTime + 24*Hour})
	w.advance(KeepClient - Second)
	if got := send(w, 1, true); len(got.IDs) != 1 || got.IDs[0] != first.IDs[0] {
		t.Errorf("a call that the backup has: %+v, want %+v (S3)", got, first)
	}
	if got := send(w, 2, true); len(got.IDs) != 1 {
		t.Errorf("a client that is newer than the backup: %+v", got)
	}
	w.advance(KeepClient + Minute)
	if got := send(w, 2, true); got.Outcome != CallForgotten {
		t.Errorf("a client that was forgotten since: %+v (S3)", got)
	}
}

func TestPushWorkersAfterRestore(t *testing.T) {
	with := func(name string) *testMachine {
		w := newTestMachine(t)
		w.raiseLevel()
		w.do(tokenCmd(&fsmpb.SetToken{Name: name, Rights: []string{"work"}, Secrets: []*fsmpb.TokenSecret{newTestSecret(name, 0)}}))
		w.do(w.asToken(&fsmpb.Command{Kind: &fsmpb.Command_SetPush{SetPush: &fsmpb.SetPush{Addr: name + ":1"}}}, name, 0))
		return w
	}
	for keep, want := range map[bool]string{false: "[new:1 new]", true: "[new:1 new old:1 old]"} {
		f := with("new").m.RebasePoint()
		f.KeepTokens = keep
		m := with("old").restoreBackup(f).m
		var got []string
		for p := range m.Pushes() {
			got = append(got, p.Addr, m.Tokens().Numbered(p.Token).Name)
		}
		if fmt.Sprint(got) != want {
			t.Errorf("keeping tokens %v: got %v, want %s", keep, got, want)
		}
	}
}
