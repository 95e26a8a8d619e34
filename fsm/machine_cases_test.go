package fsm

import (
	"flag"
	"fmt"
	"runtime"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// fullSize selects the sizes that docs/internals/cases.md specifies. By default the tests use a
// fraction of them.
var fullSize = flag.Bool("full", false, "play the cases of docs/internals/cases.md in their whole size")

func caseSize(reduced, full int) int {
	if *fullSize {
		return full
	}
	return reduced
}

// Case 5 (a token never repeats): in random histories that include restarts from snapshots and
// restores into other clusters, every fence is greater than all earlier fences (S6).
func TestFencesNeverRepeat(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	issued := 0
	for seed := range uint64(caseSize(2000, 1_000_000)) {
		c := &commandGenerator{splitmix64(seed), New()}
		var last, index uint64
		now := int64(testStartTime)
		for range 40 {
			index++
			now += c.between(0, 5) * Second
			if c.oneIn(20) {
				c.m = mustRestore(t, snapshotBytes(t, c.m))
				if c.oneIn(2) {
					c.m.Rebase(RebasePoint{Index: index, Term: 1, Now: now})
					index++
				}
			}
			cmd := c.command()
			switch c.between(0, 5) { // favour the commands that lead to new fences
			case 0:
				cmd = submitCmd(c.specs(3)...)
			case 1, 2:
				cmd = assignCmd(c.session(), 2)
			case 3:
				cmd = openCmd(c.open())
			}
			a := c.m.Apply(index, 1, &Entry{Level: 1, Term: 1, Now: now, Commands: []*fsmpb.Command{cmd}})
			for _, e := range a.Events {
				if e.Kind != TaskAssigned || e.Cause != CauseNone {
					continue
				}
				if e.Fence <= last {
					t.Fatalf("history %d: fence %d after %d", seed, e.Fence, last)
				}
				last = e.Fence
				issued++
			}
		}
	}
	if issued < caseSize(2000, 1_000_000)/2 {
		t.Errorf("only %d fences were given", issued)
	}
	t.Logf("%d fences", issued)
}

// Case 16 (a batch completes though answers are lost): 5% of the completions get no response. Their
// workers either send them again, or lose them and time out. The batch must finish with every task
// counted once, and submit its follow-up once.
func TestBatchFinishesDespiteLostResponses(t *testing.T) {
	n := caseSize(5000, 100_000)
	const slots = 500
	w := newTestMachine(t)
	b := w.stageMany(n, func(int) *fsmpb.TaskSpec {
		return &fsmpb.TaskSpec{Queue: "q", Timeout: new(int64(10 * Second)), BackoffBase: new(int64(Second)), MaxAttempts: new(uint32(50))}
	})
	if r := w.apply(commitCmd(b, uint64(n), 1)).Results[0]; r.Outcome != Accepted {
		t.Fatal(r.Outcome)
	}
	s := w.do(openCmd(&fsmpb.OpenSession{Worker: "w1", Boot: "b", Slots: slots, Queues: []*fsmpb.QueueWeight{{Queue: "q", Weight: 1}}})).Session.ID
	random := &commandGenerator{seed: 16}
	repeated := 0
	lost := 0
	completed := map[uint64]bool{}
	for rounds := 0; w.m.Batch(b).FinishedAt == 0; rounds++ {
		if rounds > n {
			t.Fatalf("the batch does not end: %v", w.m.Batch(b).Counts)
		}
		w.log = nil
		var sent, repeats []*fsmpb.Completion
		for _, task := range w.do(assignCmd(s, slots)).Tasks {
			c := &fsmpb.Completion{Task: task.ID, Fence: task.Fence, Digest: task.ID}
			switch random.between(1, 40) {
			case 1: // the response is lost, so the worker sends the completion again
				repeats = append(repeats, c)
				sent = append(sent, c)
			case 2: // the completion itself is lost
				lost++
			default:
				sent = append(sent, c)
			}
		}
		for i, o := range w.do(completeCmd("w1/b", sent...)).Outcomes {
			if completed[sent[i].Task] || o != Accepted {
				t.Fatalf("completion of task %d: %v, before: %v", sent[i].Task, o, completed[sent[i].Task])
			}
			completed[sent[i].Task] = true
		}
		for _, o := range w.do(completeCmd("w1/b", repeats...)).Outcomes {
			repeated++
			if o != Duplicate {
				t.Fatalf("a repeat is answered %v", o)
			}
		}
		w.advance(30 * Second)
	}
	got := w.m.Batch(b)
	if got.Counts[Succeeded] != int64(n) || len(completed) != n || repeated < n/80 || lost < n/80 {
		t.Errorf("counts %v, %d ended, %d said again, %d lost", got.Counts, len(completed), repeated, lost)
	}
	if q := w.m.Queue("after"); q == nil || q.SubmittedTotal != 1 {
		t.Errorf("after its end the queue of follow-ups is %+v", q)
	}
	checkMachine(t, w.m)
}

// Case 17 (a unique key is free again): a task's unique key is free as soon as the task finishes,
// for whatever reason (S20).
func TestUniqueKeyIsFreeAgain(t *testing.T) {
	heldBy := func(w *testMachine, worker string) (session, fence uint64) {
		session = w.do(openCmd(&fsmpb.OpenSession{Worker: worker, Boot: "b", Slots: 1, Queues: []*fsmpb.QueueWeight{{Queue: "q", Weight: 1}}})).Session.ID
		return session, w.do(assignCmd(session, 1)).Tasks[0].Fence
	}
	held := func(w *testMachine) (session, fence uint64) { return heldBy(w, "w1") }
	for name, finish := range map[string]func(w *testMachine){
		"complete": func(w *testMachine) {
			_, f := held(w)
			w.do(completeCmd("w1/b", &fsmpb.Completion{Task: 1, Fence: f}))
		},
		"fail for good": func(w *testMachine) {
			_, f := held(w)
			w.do(failCmd("w1/b", &fsmpb.Failure{Task: 1, Fence: f, Permanent: true}))
		},
		"last attempt fails": func(w *testMachine) {
			_, f := held(w)
			w.do(failCmd("w1/b", &fsmpb.Failure{Task: 1, Fence: f}))
		},
		"cancel while it waits": func(w *testMachine) { w.do(cancelCmd("", 1)) },
		"cancel while it runs": func(w *testMachine) {
			_, f := held(w)
			w.do(cancelCmd("", 1))
			w.do(releaseCmd("w1/b", &fsmpb.Handback{Task: 1, Fence: f}))
		},
		"cancel, and its session ends": func(w *testMachine) {
			s, _ := held(w)
			w.do(cancelCmd("", 1))
			w.do(expireCmd(s))
		},
		"cancel and delete": func(w *testMachine) {
			w.do(cancelCmd("", 1))
			w.do(deleteCmd(1))
		},
		"expire": func(w *testMachine) { w.advance(Minute) },
		"time out": func(w *testMachine) {
			held(w)
			w.advance(Minute)
		},
		"purge": func(w *testMachine) {
			w.do(sweepCmd(&fsmpb.Sweep{What: &fsmpb.TaskFilter{Queue: "q"}}))
			w.advance(Second)
		},
		"poison": func(w *testMachine) {
			for i := range SoloAfterCrashes + PoisonCrashes {
				s, _ := heldBy(w, fmt.Sprint("w", i))
				w.do(expireCmd(s))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newTestMachine(t)
			spec := func() *fsmpb.TaskSpec {
				return &fsmpb.TaskSpec{Queue: "q", UniqueKey: "k", MaxAttempts: new(uint32(1)), ExpiresIn: 30 * Second, Timeout: new(int64(5 * Second))}
			}
			w.do(submitCmd(spec()))
			if r := w.do(submitCmd(spec())); r.Outcomes[0] != Existing || r.IDs[0] != 1 {
				t.Fatalf("while it lives: %v", r)
			}
			finish(w)
			if r := w.do(submitCmd(spec())); r.Outcomes[0] != Accepted || r.IDs[0] != 2 {
				t.Fatalf("after its end: %v", r)
			}
			checkMachine(t, w.m)
		})
	}
}

// Case 22 (memory is bounded): however many tasks pass through a queue, only as many records remain
// as retention allows, and the removed records are counted.
func TestRetentionBoundsMemory(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	n := caseSize(50_000, 1_000_000)
	const kept = 1000
	w := newTestMachine(t)
	w.do(queueCmd(&fsmpb.SetQueue{Queue: "q", Settings: &fsmpb.QueueSettings{RetainCount: new(uint64(kept))}}))
	s := w.do(openCmd(&fsmpb.OpenSession{Worker: "w1", Boot: "b", Slots: 100, Queues: []*fsmpb.QueueWeight{{Queue: "q", Weight: 1}}})).Session.ID
	var first int64
	for done := 0; done < n; done += 100 {
		specs := make([]*fsmpb.TaskSpec, 100)
		for i := range specs {
			specs[i] = &fsmpb.TaskSpec{Queue: "q", Payload: make([]byte, 256), Labels: singleLabel("n", fmt.Sprint(done+i))}
		}
		w.do(submitCmd(specs...))
		var items []*fsmpb.Completion
		for _, task := range w.do(assignCmd(s, 100)).Tasks {
			items = append(items, &fsmpb.Completion{Task: task.ID, Fence: task.Fence, Result: make([]byte, 64)})
		}
		w.do(completeCmd("w1/b", items...))
		w.log = nil
		w.advance(Second)
		if done == n/5 {
			first = int64(liveHeap())
		}
	}
	if q := w.m.Queue("q"); q.Counts[Succeeded] != kept || q.TrimmedTotal != uint64(n-kept) {
		t.Errorf("%d records are kept, %d were removed, want %d and %d", q.Counts[Succeeded], q.TrimmedTotal, kept, n-kept)
	}
	if grown := int64(liveHeap()) - first; grown > 1<<20 {
		t.Errorf("the heap grew by %d bytes between a fifth and the whole", grown)
	}
	checkMachine(t, w.m)
	runtime.KeepAlive(w)
}

// Case 24 (counters equal a full scan): this holds after every entry of random logs, and in a state
// that was restored from a snapshot (S16).
func TestCountersEqualTheScanAtEveryIndex(t *testing.T) {
	for seed := range uint64(caseSize(20, 2000)) {
		w := newTestMachine(t)
		c := &commandGenerator{splitmix64(seed ^ 24), w.m}
		for range 150 {
			w.now += c.between(0, 5) * Second
			w.apply(c.command())
			if c.oneIn(3) {
				w.advance(0)
			}
			recountTasks(t, w.m)
		}
		recountTasks(t, mustRestore(t, snapshotBytes(t, w.m)))
	}
}
