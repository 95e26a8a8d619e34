package fsm

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// stageMany opens a batch and stages n tasks in chunks of 1,000.
func (w *testMachine) stageMany(n int, spec func(i int) *fsmpb.TaskSpec) (batch uint64) {
	w.Helper()
	r := w.do(openBatchCmd(&fsmpb.BatchSpec{Name: "many", FollowUp: []*fsmpb.TaskSpec{{Kind: "after", Queue: "after"}}}))
	for at := 0; at < n; at += 1000 {
		specs := make([]*fsmpb.TaskSpec, min(1000, n-at))
		for i := range specs {
			specs[i] = spec(at + i)
		}
		if s := w.do(stageCmd(&fsmpb.StageBatch{Batch: r.Batch, Offset: uint64(at), Digest: uint64(at), Tasks: specs})); s.Outcome != Accepted {
			w.Fatalf("stage at %d: %v", at, s.Outcome)
		}
	}
	return r.Batch
}

// TestChunksWithoutTasks checks that empty chunks are harmless. A message of a stream may have no
// tasks, and old logs store such messages as chunks.
func TestChunksWithoutTasks(t *testing.T) {
	w := newTestMachine(t)
	b := w.do(openBatchCmd(&fsmpb.BatchSpec{})).Batch
	total := uint64(0)
	for i, n := range []int{0, 2, 0, 0, 1, 0} {
		specs := make([]*fsmpb.TaskSpec, n)
		for i := range specs {
			specs[i] = &fsmpb.TaskSpec{Queue: "q", AfterItems: []uint32{2}[:min(i, 1)]}
		}
		if r := w.do(stageCmd(&fsmpb.StageBatch{Batch: b, Offset: total, Digest: uint64(i), Tasks: specs})); r.Outcome != Accepted {
			t.Fatalf("chunk %d: %v", i, r.Outcome)
		}
		total += uint64(n)
		checkMachine(t, w.m)
	}
	old := mustRestore(t, snapshotBytes(t, w.m))
	old.batches.states[b].rec.chunks = append(old.batches.states[b].rec.chunks, newBatchChunk(total, 9, nil))
	if n := len(mustRestore(t, snapshotBytes(t, old)).batches.states[b].rec.chunks); n != 2 {
		t.Errorf("an old snapshot gave %d chunks, want the two with tasks", n)
	}
	if r := w.do(commitCmd(b, total, 1)); r.Outcome != Accepted || r.Count != 3 {
		t.Fatalf("commit: %v", r)
	}
	checkMachine(t, w.m)
	for id := range uint64(3) {
		if w.task(id+1) == nil {
			t.Errorf("task %d is missing", id+1)
		}
	}
}

// TestBatchCommitIsAtomic checks that all tasks of a batch exist from the log index of its commit,
// although no entry creates more than MaxTransitions of their records.
func TestBatchCommitIsAtomic(t *testing.T) {
	const n = 10_000
	w := newTestMachine(t)
	b := w.stageMany(n, func(i int) *fsmpb.TaskSpec { return &fsmpb.TaskSpec{Queue: "q", Payload: fmt.Appendf(nil, "%d", i)} })
	if tasks, _, _ := w.m.Counts(); tasks != 0 || w.m.lastTaskID != 0 {
		t.Fatalf("%d tasks are visible before the commit", tasks)
	}
	checkMachine(t, w.m)
	a := w.apply(commitCmd(b, n, 1))
	if r := a.Results[0]; r.Outcome != Accepted || r.IDs[0] != 1 || r.Count != n || len(a.Events) != 1+MaxTransitions {
		t.Fatalf("commit: %v, %d events", r, len(a.Events))
	}
	checkMachine(t, w.m)
	if q := w.m.Queue("q"); q.Unfinished() != n || q.SubmittedTotal != n {
		t.Errorf("the queue is %+v", q)
	}
	for _, id := range []uint64{1, 5000, n} {
		if task := w.task(id); string(task.Payload) != fmt.Sprint(id-1) || task.Extras.Batch != b || task.State.Terminal() {
			t.Errorf("task %d is %+v", id, task)
		}
	}
	if got := w.m.Batch(b); got.Counts[Scheduled]+got.Counts[Ready] != n {
		t.Errorf("the batch counts %v", got.Counts)
	}
	if r := w.do(submitCmd(&fsmpb.TaskSpec{Queue: "q", After: []uint64{9000}})); r.IDs[0] != n+1 {
		t.Errorf("a submit got %v", r)
	}
	// A command that names a deferred task creates its record immediately.
	if r := w.do(cancelCmd("", 5000)); r.Outcomes[0] != Accepted || w.task(5000).State != Cancelled || w.m.batches.states[b].rec.createdCount != 5000 {
		t.Errorf("cancel: %v, %s", r, w.task(5000).State)
	}
	checkMachine(t, w.m)
	for w.m.batches.batchesWithWork.Len() > 0 {
		if due := w.m.NextDue(); due != w.now {
			t.Fatalf("next due %d, now %d", due, w.now)
		}
		w.do(tickCmd())
	}
	if c := w.m.Queue("q").Counts; c[Ready] != n-1 || c[Cancelled] != 1 || c[Scheduled] != 1 || w.m.batches.totalStagedSize != (stagedSize{}) {
		t.Errorf("the queue counts %v, staged are %+v", c, w.m.batches.totalStagedSize)
	}
	checkMachine(t, w.m)
}

// TestCancelledBatchStartsNoTask checks that no task of a batch starts after the log index of its
// cancellation, not even a task that ticks have not cancelled yet.
func TestCancelledBatchStartsNoTask(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	const n = 10_000
	w := newTestMachine(t)
	w.do(openCmd(&fsmpb.OpenSession{Worker: "w", Boot: "a", Slots: 100, Queues: []*fsmpb.QueueWeight{{Queue: "q"}}}))
	b := w.stageMany(n, func(int) *fsmpb.TaskSpec { return &fsmpb.TaskSpec{Queue: "q"} })
	w.do(commitCmd(b, n, 1))
	w.do(assignCmd(1, 1))
	if r := w.do(cancelBatchCmd(b, "x")); r.Outcome != Accepted || r.Count != n {
		t.Fatalf("cancel: %v", r)
	}
	checkMachine(t, w.m)
	if r := w.do(assignCmd(1, 9)); len(r.Tasks) != 0 {
		t.Errorf("%d tasks of a cancelled batch started", len(r.Tasks))
	}
	for w.m.batches.batchesWithWork.Len() > 0 {
		checkMachine(t, w.m)
		if n := len(w.apply(tickCmd()).Events); n > MaxTransitions+1 {
			t.Errorf("a tick did %d things", n)
		}
	}
	if got := w.m.Batch(b); got.Counts[Cancelled] != n-1 || got.Counts[Stopping] != 1 || got.FinishedAt != 0 {
		t.Errorf("the batch counts %v", got.Counts)
	}
	w.do(releaseCmd("w", &fsmpb.Handback{Task: 1, Fence: 1}))
	if got := w.m.Batch(b); got.FinishedAt == 0 || w.m.Queue("after").SubmittedTotal != 1 {
		t.Errorf("the batch is %+v", got)
	}
	checkMachine(t, w.m)
}

// TestTicksNotifyDependents checks that ticks notify the dependents of a finished task if there are
// too many for one entry. A state that is restored from a snapshot taken midway continues in the
// same way, whatever happens to the parent in between.
func TestTicksNotifyDependents(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	const n = 10_000
	w := newTestMachine(t)
	w.do(submitCmd(&fsmpb.TaskSpec{}, &fsmpb.TaskSpec{Queue: "other"}))
	b := w.stageMany(n, func(i int) *fsmpb.TaskSpec {
		after := []uint64{1, 2}[:1+i%2] // every second task has two parents
		return &fsmpb.TaskSpec{After: after, AfterRun: i%4 < 2, Queue: "q"}
	})
	w.do(commitCmd(b, n, 1))
	w.do(tickCmd())
	w.do(tickCmd())
	w.do(cancelCmd("", 1))
	checkMachine(t, w.m)
	w.do(retryCmd(1)) // starts a new generation, which no task waits for
	w.do(submitCmd(&fsmpb.TaskSpec{After: []uint64{1}, Queue: "late"}))
	checkMachine(t, w.m)
	other := mustRestore(t, snapshotBytes(t, w.m))
	for w.m.dependencies.notifyProgressByParent.Len() > 0 {
		a := w.apply(tickCmd())
		checkSameApplied(t, a, applyBytes(t, other, w.index, w.log[len(w.log)-1]))
		if len(a.Events) > MaxTransitions {
			t.Errorf("a tick did %d things", len(a.Events))
		}
		checkMachine(t, w.m)
	}
	if c := w.m.Queue("q").Counts; c[Cancelled] != n/2 || c[Ready] != n/4 || c[Scheduled] != n/4 {
		t.Errorf("the queue counts %v", c)
	}
	if late := w.task(n + 3); late.State != Scheduled || w.m.PendingParents(late.ID) != 1 {
		t.Errorf("a task that waits for the next generation is %s", late.State)
	}
	w.do(cancelCmd("", 2))
	w.do(tickCmd())
	if c := w.m.Queue("q").Counts; c[Ready] != n/2 {
		t.Errorf("the queue counts %v", c)
	}
	w.do(cancelCmd("", 1))
	if late := w.task(n + 3); late.State != Cancelled || late.Error != "task 1 is CANCELLED" {
		t.Errorf("it ended %s: %s", late.State, late.Error)
	}
	checkMachine(t, w.m)
}

// TestCancelledDependentsUseNoBudget checks that each entry notifies the same dependents in a
// restored state as in the original (C1), although the restored state has no trace of the
// dependents that were cancelled before their parent finished.
func TestCancelledDependentsUseNoBudget(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	const n = MaxTransitions + 1000
	w := newTestMachine(t)
	w.do(submitCmd(&fsmpb.TaskSpec{}))
	b := w.stageMany(n, func(int) *fsmpb.TaskSpec { return &fsmpb.TaskSpec{After: []uint64{1}, Queue: "q"} })
	w.do(commitCmd(b, n, 1))
	w.do(tickCmd())
	var some []uint64
	for id := range uint64(2000) {
		some = append(some, 2+id)
	}
	w.do(cancelCmd("", some...))
	other := mustRestore(t, snapshotBytes(t, w.m))
	for _, c := range []*fsmpb.Command{cancelCmd("", 1), cancelCmd("", n+1), tickCmd()} {
		a := w.apply(c)
		checkSameApplied(t, a, applyBytes(t, other, w.index, w.log[len(w.log)-1]))
		if !bytes.Equal(snapshotBytes(t, w.m), snapshotBytes(t, other)) {
			t.Fatalf("after entry %d the restored table is another one", w.index)
		}
	}
	checkMachine(t, w.m)
}

// TestDependentsAreNotifiedInIDOrder submits a dependent while a batch is still creating its
// records, so that the dependent joins its parent's list before some tasks with lower ids. All
// dependents must be notified in id order, as in a restored state (C1, C3).
func TestDependentsAreNotifiedInIDOrder(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	const n = 3 * MaxTransitions
	w := newTestMachine(t)
	w.do(submitCmd(&fsmpb.TaskSpec{}))
	b := w.stageMany(n, func(int) *fsmpb.TaskSpec { return &fsmpb.TaskSpec{After: []uint64{1}, Queue: "q"} })
	w.do(commitCmd(b, n, 1))
	w.do(submitCmd(&fsmpb.TaskSpec{After: []uint64{1}, Queue: "beside"}))
	for range 4 {
		w.do(tickCmd())
	}
	other := mustRestore(t, snapshotBytes(t, w.m))
	for _, c := range []*fsmpb.Command{cancelCmd("", 1), tickCmd(), tickCmd()} {
		a := w.apply(c)
		checkSameApplied(t, a, applyBytes(t, other, w.index, w.log[len(w.log)-1]))
		if !bytes.Equal(snapshotBytes(t, w.m), snapshotBytes(t, other)) {
			t.Fatalf("after entry %d the restored table is another one", w.index)
		}
		mustRestore(t, snapshotBytes(t, w.m))
	}
	checkMachine(t, w.m)
}

// TestRetryDeadByTicks checks that a bulk retry applies to the tasks that are dead at its log
// index.
func TestRetryDeadByTicks(t *testing.T) {
	const n = 6_000
	w := newTestMachine(t)
	w.do(openCmd(&fsmpb.OpenSession{Worker: "w", Boot: "a", Slots: MaxSlots, Queues: []*fsmpb.QueueWeight{{Queue: "q"}}}))
	b := w.stageMany(n, func(i int) *fsmpb.TaskSpec { return &fsmpb.TaskSpec{Queue: "q", Kind: fmt.Sprint(i % 2)} })
	w.do(commitCmd(b, n, 1))
	die := func(task *Task) *fsmpb.Failure {
		return &fsmpb.Failure{Task: task.ID, Fence: task.Fence, Error: fmt.Sprint("row ", task.ID), Permanent: true}
	}
	for w.m.Queue("q").Counts[Dead] < n {
		w.do(tickCmd())
		var items []*fsmpb.Failure
		for _, task := range w.do(assignCmd(1, MaxSlots)).Tasks {
			items = append(items, die(task))
		}
		w.do(failCmd("w", items...))
	}
	groups := 0
	for g := range w.m.DeadGroups(&fsmpb.RetryDead{}, 0) {
		groups++
		if g.Count != n/2 || g.Error != "row #" {
			t.Errorf("group %+v", g)
		}
	}
	if groups != 2 {
		t.Errorf("%d groups", groups)
	}
	w.now += Second
	if r := w.do(retryDeadCmd(&fsmpb.RetryDead{Queue: "q"})); r.Count != n {
		t.Fatalf("retry: %v", r)
	}
	checkMachine(t, w.m)
	w.now += Second
	again := w.do(assignCmd(1, 1)).Tasks[0]
	w.do(failCmd("w", die(again))) // the bulk retry must not retry this task again
	for len(w.m.deadLetters.retries) > 0 {
		checkMachine(t, w.m)
		w.do(tickCmd())
	}
	if c := w.m.Queue("q").Counts; c[Dead] != 1 || c[Ready] != n-1 || w.task(again.ID).Generation != 2 {
		t.Errorf("the queue counts %v", c)
	}
	checkMachine(t, w.m)
}

// TestStagingIsBounded checks the limits on staged tasks, both per batch and in total.
func TestStagingIsBounded(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	w := newTestMachine(t)
	specs := make([]*fsmpb.TaskSpec, MaxBatch)
	for i := range specs {
		specs[i] = &fsmpb.TaskSpec{}
	}
	full := w.stageMany(MaxStagedTasks, func(int) *fsmpb.TaskSpec { return specs[0] })
	if r := w.do(stageCmd(&fsmpb.StageBatch{Batch: full, Offset: MaxStagedTasks, Tasks: specs[:1]})); r.Outcome != BatchFull {
		t.Errorf("one more than %d: %v", MaxStagedTasks, r.Outcome)
	}
	large := &fsmpb.TaskSpec{Payload: make([]byte, 1<<20)}
	at := uint64(0)
	b := w.do(openBatchCmd(&fsmpb.BatchSpec{})).Batch
	for ; ; at++ {
		r := w.do(stageCmd(&fsmpb.StageBatch{Batch: b, Offset: at, Tasks: []*fsmpb.TaskSpec{large}}))
		if r.Outcome == StagingFull {
			break
		}
		if r.Outcome != Accepted || at > MaxStagedBytes>>20 {
			t.Fatalf("chunk %d: %v", at, r.Outcome)
		}
	}
	w.advance(KeepStaging)
	if len(w.m.batches.states) != 0 || w.m.batches.totalStagedSize != (stagedSize{}) {
		t.Errorf("after a while %d batches are left, %+v staged", len(w.m.batches.states), w.m.batches.totalStagedSize)
	}
}

// TestDeferredTaskKeepsEligibleTime checks that a deferred task whose start time passes before its
// record is created is still queued by that start time (S9).
func TestDeferredTaskKeepsEligibleTime(t *testing.T) {
	w := newTestMachine(t)
	at := w.now + Second
	last := uint64(MaxTransitions + 1)
	specs := make([]*fsmpb.TaskSpec, last)
	for i := range specs {
		specs[i] = &fsmpb.TaskSpec{Queue: "q"}
	}
	specs[last-1].RunAt = at
	submit := submitCmd(specs...)
	submit.GetSubmit().Batch = new(fsmpb.BatchSpec)
	w.do(submit)
	if w.m.batches.findDeferred(last) == nil || w.task(last).EligibleAt != at {
		t.Fatalf("before its turn the last task is %+v", w.task(last))
	}
	w.now = at + Second
	w.do(tickCmd())
	if w.m.batches.findDeferred(last) != nil || w.task(last).EligibleAt != at || w.task(last).State != Ready {
		t.Errorf("the last task was eligible at %d, want %d: it is %s", w.task(last).EligibleAt, at, w.task(last).State)
	}
	checkMachine(t, w.m)
}

// TestDeferredBroadcastExpires checks that a deferred broadcast does not open if it expires before
// its record is created.
func TestDeferredBroadcastExpires(t *testing.T) {
	w := newTestMachine(t)
	last := uint64(MaxTransitions + 1)
	specs := make([]*fsmpb.TaskSpec, last)
	for i := range specs {
		specs[i] = &fsmpb.TaskSpec{Queue: "q"}
	}
	specs[last-1] = &fsmpb.TaskSpec{Queue: "q", Broadcast: &fsmpb.BroadcastSpec{Late: true}, ExpiresIn: Second}
	submit := submitCmd(specs...)
	submit.GetSubmit().Batch = new(fsmpb.BatchSpec)
	w.do(submit)
	if w.m.batches.findDeferred(last) == nil {
		t.Fatalf("before its turn the broadcast is %+v", w.task(last))
	}
	w.now += 10 * Second
	w.do(tickCmd())
	w.do(tickCmd())
	if got := w.task(last); got.State != Cancelled || got.Reason != ReasonExpired {
		t.Errorf("the broadcast is %s (%s), want it cancelled because it expired", got.State, got.Reason)
	}
	checkMachine(t, w.m)
}

// TestBulkRetryOfBroadcasts retries broadcasts that have no matching workers, and so are dead again
// immediately. Each must be retried only once, and the bulk retry must store the ids of at most one
// entry's broadcasts.
func TestBulkRetryOfBroadcasts(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	w := newTestMachine(t)
	const n = 2*MaxTransitions + 100
	for made := 0; made < n; made += 1000 {
		specs := make([]*fsmpb.TaskSpec, min(1000, n-made))
		for i := range specs {
			specs[i] = &fsmpb.TaskSpec{Queue: "q", Broadcast: new(fsmpb.BroadcastSpec)}
		}
		w.do(submitCmd(specs...))
	}
	w.do(&fsmpb.Command{Kind: &fsmpb.Command_RetryDead{RetryDead: &fsmpb.RetryDead{Queue: "q"}}})
	for len(w.m.deadLetters.retries) > 0 {
		if again := len(w.m.deadLetters.retries[0].Again); again > MaxTransitions {
			t.Fatalf("%d are remembered, want those of one entry at most", again)
		}
		w.now += Second
		w.do(tickCmd())
	}
	for id := range uint64(n) {
		if got := w.task(id + 1); got.Generation != 2 || got.State != Dead {
			t.Fatalf("broadcast %d is %s in generation %d, want it dead in the second", id+1, got.State, got.Generation)
		}
	}
	checkMachine(t, w.m)
}
