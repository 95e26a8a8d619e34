package fsm

import (
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func (w *testMachine) restorePaused() {
	point := w.m.RebasePoint()
	point.Index, point.Term, point.Now, point.Paused = w.m.index, w.m.term, w.now, true
	w.m.Rebase(point)
}

// restart replaces the state machine with one that has read its snapshot.
func (w *testMachine) restart() {
	w.Helper()
	checkMachine(w, w.m)
	restarted := mustRestore(w, snapshotBytes(w, w.m))
	if restarted.Hash() != w.m.Hash() || restarted.NextDue() != w.m.NextDue() {
		w.Fatal("the snapshot has changed the hash or the next due time")
	}
	w.m = restarted
}

func (w *testMachine) forecastExpiries(queue string) uint64 {
	f := &ExpiryForecast{Queue: queue, Now: w.now}
	for !w.m.ForecastExpiries(f, 2) {
	}
	return f.Tasks
}

func TestNoTimerFiresWhileARestoreIsPaused(t *testing.T) {
	w := newTestMachine(t)
	w.raiseLevel()
	submit := func(spec *fsmpb.TaskSpec) uint64 { return w.do(submitCmd(spec)).IDs[0] }
	refund := []*fsmpb.TaskSpec{{Queue: "refunds"}}
	approval := submit(&fsmpb.TaskSpec{})
	session := w.do(openCmd(&fsmpb.OpenSession{Worker: "w", Boot: "b", Ttl: Minute})).Session.ID
	fence := w.do(assignCmd(session, 1)).Tasks[0].Fence
	w.do(failCmd("w/b", &fsmpb.Failure{Task: approval, Fence: fence, Park: &fsmpb.Park{Kind: uint32(StepSignal), Name: "approve", Patience: Minute}}))
	before := map[uint64]State{approval: Scheduled}
	after := map[uint64]State{approval: Ready}
	add := func(spec *fsmpb.TaskSpec, paused, resumed State) uint64 {
		id := submit(spec)
		before[id] = paused
		after[id] = resumed
		return id
	}
	succeeded := add(&fsmpb.TaskSpec{Deadline: Minute, OnDead: refund}, Ready, Cancelled)
	add(&fsmpb.TaskSpec{Deadline: Minute}, Ready, Dead)
	add(&fsmpb.TaskSpec{Delay: Minute, ExpiresIn: 2 * Minute}, Scheduled, Cancelled)
	add(&fsmpb.TaskSpec{Delay: Minute}, Scheduled, Ready)
	add(&fsmpb.TaskSpec{Deadline: 2 * Hour}, Ready, Ready)
	add(&fsmpb.TaskSpec{Queue: "news", Broadcast: &fsmpb.BroadcastSpec{Patience: Minute, Late: true}}, Running, Dead)
	wantStates := func(when string, want map[uint64]State) {
		t.Helper()
		for id, state := range want {
			if got := w.task(id).State; got != state {
				t.Errorf("%s, task %d is %s, want %s", when, id, got, state)
			}
		}
	}

	w.restorePaused()
	w.advance(Hour)
	w.restart()
	wantStates("during the pause", before)
	w.do(cancelCmd("", succeeded))
	if all, news := w.forecastExpiries(""), w.forecastExpiries("news"); all != 3 || news != 1 {
		t.Errorf("%d tasks are going to expire, and %d in news; want 3 and 1", all, news)
	}

	w.do(resumeRestoredCmd())
	w.advance(Second)
	w.restart()
	wantStates("after the pause", after)
	if w.m.Queue("refunds") != nil {
		t.Error("the cancelled task has submitted its callback")
	}
}

func TestTimersResumeWithTheirQueue(t *testing.T) {
	for name, resume := range map[string]func(w *testMachine, id uint64){
		"resumed": func(w *testMachine, _ uint64) { w.do(queueCmd(&fsmpb.SetQueue{Queue: "mail", Paused: new(false)})) },
		"timed pause": func(w *testMachine, _ uint64) {
			w.do(queueCmd(&fsmpb.SetQueue{Queue: "mail", Paused: new(true), ResumeAt: w.now + Second}))
		},
		"moved": func(w *testMachine, id uint64) { w.do(changeCmd(&fsmpb.Change{Queue: new("live")}, id)) },
	} {
		w := newTestMachine(t)
		w.raiseLevel()
		mail := w.do(submitCmd(&fsmpb.TaskSpec{Queue: "mail", Deadline: Minute})).IDs[0]
		// More timers than one log entry can skip.
		for range MaxTransitions/MaxBatch + 1 {
			specs := make([]*fsmpb.TaskSpec, MaxBatch)
			for i := range specs {
				specs[i] = &fsmpb.TaskSpec{Queue: "charges", Deadline: 2 * Minute}
			}
			w.do(submitCmd(specs...))
		}
		w.restorePaused()
		w.do(queueCmd(&fsmpb.SetQueue{Queue: "live", Paused: new(false), Settings: &fsmpb.QueueSettings{}}))
		live := w.do(submitCmd(&fsmpb.TaskSpec{Queue: "live", Deadline: 3 * Minute})).IDs[0]
		w.advance(Hour)
		if w.task(live).State != Dead || w.task(mail).State != Ready {
			t.Errorf("%s: the task of the resumed queue is %s, and that of a paused one %s", name, w.task(live).State, w.task(mail).State)
		}
		resume(w, mail)
		w.advance(Minute)
		w.restart()
		if dead := w.m.searchIndex.InState(Dead).Len(); w.task(mail).State != Dead || dead != 2 {
			t.Errorf("%s: the task is %s, and %d are dead, want 2", name, w.task(mail).State, dead)
		}
	}
}
