package fsm

import (
	"fmt"
	"slices"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// A purge does not affect a task that is submitted after it (S14), even while the purge still has
// tasks to cancel.
func TestReplaceAfterSweep(t *testing.T) {
	w := newTestMachine(t)
	w.raiseLevel()
	for range 2 * MaxTransitions / 1024 {
		w.do(submitCmd(benchSpecs(1024)...))
	}
	again := func(payload string) Result {
		return w.do(submitCmd(&fsmpb.TaskSpec{Queue: "bench", UniqueKey: "u", Replace: true, Payload: []byte(payload)}))
	}
	old := again("old").IDs[0]
	w.do(sweepCmd(&fsmpb.Sweep{What: &fsmpb.TaskFilter{Queue: "bench"}, Reason: "purged"}))
	r := again("new")
	for w.m.Sweep(1).FinishedAt == 0 {
		w.apply(tickCmd())
	}
	if r.Outcomes[0] != Accepted || w.task(old).State != Cancelled || w.task(r.IDs[0]).State != Ready {
		t.Errorf("outcome %v: the old task is %v, the new one %v", r.Outcomes[0], w.task(old).State, w.task(r.IDs[0]).State)
	}
	checkMachine(t, w.m)
}

// A client that repeats a submit which replaced another client's task gets that task's id, even
// after the task was trimmed.
func TestRepeatedReplaceReturnsExistingTask(t *testing.T) {
	w := newTestMachine(t)
	w.raiseLevel()
	for name, rights := range map[string][]string{"a": {"submit:q"}, "b": {"submit:q", "operate:q"}} {
		w.do(tokenCmd(&fsmpb.SetToken{Name: name, Rights: rights, Secrets: []*fsmpb.TokenSecret{newTestSecret(name, 0)}}))
	}
	session := w.do(openCmd(&fsmpb.OpenSession{Worker: "w", Boot: "a", Slots: 8, Queues: []*fsmpb.QueueWeight{{Queue: "q"}}})).Session.ID
	submit := func(id, token string) Outcome {
		spec := &fsmpb.TaskSpec{Queue: "q", UniqueKey: "u", Replace: true, RequestId: id, Retain: new(int64(0))}
		return w.do(w.asToken(submitCmd(spec), token, 0)).Outcomes[0]
	}
	if first, second := submit("r1", "a"), submit("r2", "b"); first != Accepted || second != Replaced {
		t.Fatalf("outcomes %v and %v", first, second)
	}
	task := w.do(assignCmd(session, 1)).Tasks[0]
	w.do(completeCmd("w/a", &fsmpb.Completion{Task: task.ID, Fence: task.Fence}))
	w.advance(Minute)
	for id, token := range map[string]string{"r1": "a", "r2": "b"} {
		if got := submit(id, token); got != Existing {
			t.Errorf("%s repeats %s: %v, want Existing", token, id, got)
		}
	}
}

// A thousand submits of one unique key within ten seconds run once, with the last payload. With a
// shorter at_latest they run a few times, each time at most at_latest after the first submit that
// the run covers.
func TestBurstOfReplacesIsDebounced(t *testing.T) {
	const submits, interval = 1000, 10 * Millisecond
	for _, tt := range []struct {
		atLatest int64
		want     []string // the payloads that ran
	}{
		{Minute, []string{"1000"}},
		{0, []string{"1000"}},
		{4 * Second, []string{"400", "800", "1000"}},
	} {
		w := newTestMachine(t)
		session := w.do(openCmd(&fsmpb.OpenSession{Worker: "w01", Boot: "a"})).Session.ID
		var ran []string
		run := func() {
			for _, task := range w.do(assignCmd(session, 1)).Tasks {
				ran = append(ran, string(task.Payload))
				w.do(completeCmd("w01", &fsmpb.Completion{Task: task.ID, Fence: task.Fence}))
			}
		}
		for n := range submits {
			w.do(submitCmd(&fsmpb.TaskSpec{
				UniqueKey: "reindex", Replace: true, Delay: Second, AtLatest: tt.atLatest, Payload: fmt.Append(nil, n+1),
			}))
			w.advance(interval)
			run()
		}
		w.advance(Second)
		run()
		if !slices.Equal(ran, tt.want) {
			t.Errorf("at latest %d s: tasks with %v have run, want %v", tt.atLatest/Second, ran, tt.want)
		}
		if q := w.m.Queue(DefaultQueue); q.LiveBytes != 0 || q.SubmittedTotal != uint64(len(tt.want)) {
			t.Errorf("%d tasks were made, and %d bytes of payloads are left", q.SubmittedTotal, q.LiveBytes)
		}
		checkMachine(t, w.m)
	}
}

// A task that is replaced in the middle of a long, spilled queue has only the new payload, also in
// a snapshot.
func TestReplaceAmongSpilled(t *testing.T) {
	w := newTestMachine(t)
	specs := benchSpecs(idsPerPage)
	specs[99].UniqueKey = "reindex"
	w.do(submitCmd(specs...))
	disk := new(fakeDisk)
	w.m.Spill(disk.spill(0))
	packAll(w.m)
	before := w.m.Queue("bench").LiveBytes
	spec := &fsmpb.TaskSpec{Queue: "bench", UniqueKey: "reindex", Replace: true, Payload: []byte("new")}
	if r := w.do(submitCmd(spec)); r.Outcomes[0] != Replaced || r.IDs[0] != 100 || disk.bytesWritten == 0 {
		t.Fatalf("%v, task %d, %d bytes on disk, want task 100 replaced", r.Outcomes, r.IDs[0], disk.bytesWritten)
	}
	if now := w.m.Queue("bench").LiveBytes; now != before+int64(len(spec.Payload)-len(specs[99].Payload)) {
		t.Errorf("%d bytes wait, before it were %d", now, before)
	}
	for _, m := range []*Machine{w.m, mustRestore(t, snapshotBytes(t, w.m))} {
		checkMachine(t, m)
		if task, _ := m.Task(100); string(task.Payload) != "new" {
			t.Errorf("task 100 has the payload %q", task.Payload)
		}
	}
}
