package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// logChecker checks the invariants that span an entire log.
type logChecker struct {
	lastFence uint64                  // the latest fence that was issued
	finished  map[[2]uint64]bool      // the task ids and generations that have finished
	followUps map[string]bool         // the follow-ups that have been submitted
	fired     map[scheduleFiring]bool // the fire times that have created a task
}

// scheduleFiring is one nominal fire time of a schedule.
type scheduleFiring struct {
	schedule string
	at       int64
}

// checkEvents checks that fences increase (S6), that each generation finishes once (S4), and that
// each fire time of a schedule creates at most one task (S11).
func (w *logChecker) checkEvents(tb reporter, events []Event) {
	for _, e := range events {
		switch {
		case e.Kind == TaskAssigned && e.Cause == CauseNone:
			if e.Fence <= w.lastFence {
				tb.Fatalf("S6: fence %d after %d", e.Fence, w.lastFence)
			}
			w.lastFence = e.Fence
		case e.Kind == TaskSubmitted && e.Task.Extras != nil && e.Task.Extras.FireTime != 0:
			f := scheduleFiring{e.Task.Extras.Schedule, e.Task.Extras.FireTime}
			if w.fired[f] {
				tb.Fatalf("S11: schedule %s fired twice for %d", f.schedule, f.at)
			}
			w.fired[f] = true
		case e.Kind == TaskFinished:
			k := [2]uint64{e.Task.ID, uint64(e.Task.Generation)}
			if w.finished[k] {
				tb.Fatalf("S4: task %d ended twice in generation %d", k[0], k[1])
			}
			w.finished[k] = true
			delete(w.followUps, fmt.Sprint(e.Task.ID, 0, "ended"))
		case e.Kind == TaskSubmitted && e.Task.Extras != nil:
			w.checkFollowUp(tb, e.Task)
		}
	}
}

// checkFollowUp checks that each follow-up is submitted only once. The task's kind identifies the
// trigger of the follow-up. Those of the kind "completed" are exempt, because a completion may
// request any number of them. Those of the kind "ended" follow each generation of their task.
func (w *logChecker) checkFollowUp(tb reporter, t *Task) {
	x := t.Extras
	if x.Follows|x.FollowsBatch == 0 || t.Kind == "completed" {
		return
	}
	k := fmt.Sprint(x.Follows, x.FollowsBatch, t.Kind)
	if w.followUps[k] {
		tb.Fatalf("%s of task %d, batch %d is submitted twice", t.Kind, x.Follows, x.FollowsBatch)
	}
	w.followUps[k] = true
}

// checkAssign applies an assignment, and compares the result with naiveAssignment.
func checkAssign(t *rapid.T, w *testMachine, c *fsmpb.Assign) *Applied {
	m := mustRestore(t, snapshotBytes(t, w.m)) // a copy at the entry's time, as Apply will see the state
	m.now = w.now
	want, known := naiveAssignment(m, c.Session, int(c.N))
	count := m.Assignable(c.Session, int(c.N))
	held := 0
	if s := w.m.Session(c.Session); s != nil {
		held = s.Held
	}
	a := w.apply(assignCmd(c.Session, c.N))
	var got []uint64
	delivered := 0
	for _, task := range a.Results[0].Tasks {
		if task.Target() != nil {
			delivered++
			continue
		}
		got = append(got, task.ID)
	}
	expired := hasExpiredTarget(m)
	if delivers := delivered > 0; delivers != m.CanStartTarget(c.Session) && !expired {
		t.Fatalf("deliverable said %v, delivered %d", !delivers, delivered)
	}
	if known && !slices.Equal(want, got) {
		t.Fatalf("S9: session %d asked for %d and got %v, want %v", c.Session, c.N, got, want)
	}
	if len(got) > count && !expired { // an expired target may finish its broadcast, whose follow-ups are then submitted
		t.Fatalf("assignable said %d, got %v", count, got)
	}
	if s := w.m.Session(c.Session); s != nil && s.Held != held+len(got)+delivered {
		t.Fatalf("held %d, got %v, now %d", held, got, s.Held)
	}
	return a
}

// checkPoll applies a poll or another update of a session. It checks that a poll with an old seq
// assigns nothing. After a poll with a new seq, every running task must be either listed by the
// process or returned to it, unless the response is full.
func checkPoll(t *rapid.T, w *testMachine, cmd *fsmpb.Command) *Applied {
	c := cmd.GetUpdateSession()
	before := w.m.Session(c.Session)
	a := w.apply(cmd)
	if before == nil || c.PollSeq == 0 || a.Results[0].Outcome != Accepted {
		return a
	}
	got := a.Results[0].Tasks
	fresh := c.PollSeq > before.PollSeq || (c.PollSeq == before.PollSeq && len(before.PollTasks) == 0)
	if now := w.m.Session(c.Session); (!fresh && now.AssignedTotal != before.AssignedTotal) || (c.PollSeq < before.PollSeq && len(got) > 0) {
		t.Fatalf("poll %d after poll %d got %d tasks, %d new", c.PollSeq, before.PollSeq, len(got), now.AssignedTotal-before.AssignedTotal)
	}
	if !fresh || c.PollHeld == nil || len(got) >= int(c.PollMax) {
		return a
	}
	for task := range w.m.HeldTasks(c.Session) {
		hasSameFence := func(x *Task) bool { return x.Fence == task.Fence }
		if task.State == Running && !slices.Contains(c.PollHeld.Fences, task.Fence) && !slices.ContainsFunc(got, hasSameFence) {
			t.Fatalf("poll %d leaves task %d running, and its process does not know of it", c.PollSeq, task.ID)
		}
	}
	return a
}

// hasExpiredTarget reports whether a ready target is past its deadline, and so is no longer
// delivered.
func hasExpiredTarget(m *Machine) bool {
	for t := range m.TasksBefore(0) {
		if x := t.Target(); x != nil && t.State == Ready && x.Until <= m.now {
			return true
		}
	}
	return false
}

// checkNextDue checks that nothing is due before the time that NextDueSparing returns, that
// something is due at that time, and that a tick skips the timeouts that it is told to spare.
func checkNextDue(t *rapid.T, w *testMachine, spare int64) []Event {
	due := w.m.NextDueSparing(spare)
	if due == 0 {
		return nil
	}
	if due > w.now {
		early := mustRestore(t, snapshotBytes(t, w.m))
		a := early.Apply(w.index+1, 1, &Entry{Level: 1, Term: 1, Now: due - 1, Commands: []*fsmpb.Command{sparingTickCmd(spare)}})
		if len(a.Events) > 0 || early.NextDueSparing(spare) != due {
			t.Fatalf("a tick before %d did %d things", due, len(a.Events))
		}
	}
	records := func(m *Machine) string {
		tasks, sessions, _ := m.Counts()
		return fmt.Sprint(tasks, sessions, m.sessions.workerRecords.Len(), m.requests.Len(), m.clients.Len(), m.batches.records.Len(), m.broadcasts.broadcastsWithWork.Len(), m.allTokens.Hash())
	}
	w.now = max(w.now, due)
	before := records(w.m)
	spared := map[uint64]bool{}
	for task := range w.m.TasksBefore(0) {
		spared[task.ID] = task.State == Running && task.Deadline <= spare
	}
	a := w.apply(sparingTickCmd(spare))
	for _, e := range a.Events {
		if e.Kind == TaskStopping && e.Cause != CauseCancelled && spared[e.Task.ID] {
			t.Fatalf("task %d timed out, though what fell due until %d is spared", e.Task.ID, spare)
		}
	}
	if len(a.Events) == 0 && records(w.m) == before {
		t.Fatalf("a tick at %d, when NextDue said, did nothing", due)
	}
	if next := w.m.NextDueSparing(spare); next != 0 && next <= w.now {
		t.Fatalf("after a tick at %d still due at %d", w.now, next)
	}
	return a.Events
}

// runRandomLog applies a random log, and checks all invariants along the way.
func runRandomLog(t *rapid.T) {
	w := &testMachine{reporter: t, m: New(), now: testStartTime}
	if rapid.Bool().Draw(t, "at the newest level") {
		w.raiseLevel()
	}
	seen := logChecker{finished: map[[2]uint64]bool{}, followUps: map[string]bool{}, fired: map[scheduleFiring]bool{}}
	rates := rateChecker{}
	var mid []byte // a snapshot from the middle of the log
	midAt, events := 0, []Event(nil)
	w.apply(memberCmd(&fsmpb.SetMember{Name: "n1", Level: 2}))
	raise := rapid.IntRange(0, 100).Draw(t, "entries at level 1")
	for i, seed := range rapid.SliceOfN(rapid.Uint64(), 100, 200).Draw(t, "entries") {
		if i == raise {
			w.apply(finalizeCmd(2))
		}
		if seed == 0 {
			continue // shrinking turns an irrelevant entry into the seed 0
		}
		c := &commandGenerator{splitmix64(seed), w.m}
		switch c.between(0, 9) {
		case 0:
			spare := int64(0)
			if c.oneIn(2) {
				spare = w.now - c.between(-2, 20)*Second
			}
			events = checkNextDue(t, w, spare)
		case 1:
			w.now += c.between(0, 30) * Second
			continue
		default:
			cmd := c.command()
			switch k := cmd.Kind.(type) {
			case *fsmpb.Command_Assign:
				events = checkAssign(t, w, k.Assign).Events
			case *fsmpb.Command_UpdateSession:
				events = checkPoll(t, w, cmd).Events
			default:
				known := isCallerTokenCurrent(w.m, cmd)
				a := w.apply(cmd)
				checkCaller(t, w.m, known, cmd, a)
				events = a.Events
				checkLength(t, w.m, cmd, events)
			}
		}
		seen.checkEvents(t, events)
		checkLimits(t, w.m, events)
		checkTokens(t, w.m, events)
		checkPeople(t, w.m)
		rates.checkEvents(t, w.m, events)
		if c.oneIn(8) {
			checkMachine(t, w.m)
			mid, midAt = snapshotBytes(t, w.m), len(w.log)
		}
	}
	checkMachine(t, w.m)
	end := snapshotBytes(t, w.m)
	replay, disk := New(), new(fakeDisk)
	for i, b := range w.log {
		applyBytes(t, replay, uint64(i+1), b)
		packAll(replay)
		if i%32 == 31 {
			replay = disk.restore(t, replay, int64(i%64-31)<<20)
		}
	}
	if !bytes.Equal(end, snapshotBytes(t, replay)) || replay.Hash() != w.m.Hash() { // C4
		t.Fatal("a replay of the log, with other tasks packed and restarts from local snapshots, writes another snapshot")
	}
	if mid == nil {
		return
	}
	rest := mustRestore(t, mid)
	for i, b := range w.log[midAt:] {
		applyBytes(t, rest, uint64(midAt+i+1), b)
	}
	if !bytes.Equal(end, snapshotBytes(t, rest)) { // C3
		t.Fatal("snapshot and the rest of the log write another snapshot")
	}
}

// TestRandomLogs checks random logs against the invariants S4, S6, S8, S9, S11, S16, S48, C3 and
// C4, and checks that NextDue is exact.
func TestRandomLogs(t *testing.T) { rapid.Check(t, runRandomLog) }

// FuzzRandomLogs is the coverage-guided variant of TestRandomLogs.
func FuzzRandomLogs(f *testing.F) { f.Fuzz(rapid.MakeFuzz(runRandomLog)) }
