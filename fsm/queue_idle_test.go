package fsm

import (
	"fmt"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// newMachineAtLatestLevel returns a state machine at the newest feature level.
func newMachineAtLatestLevel(tb reporter) *testMachine {
	w := newTestMachine(tb)
	w.apply(memberCmd(&fsmpb.SetMember{Name: "n1", Level: Level}), finalizeCmd(Level))
	return w
}

// TestIdleQueuesMakeRoom checks that new queues can be created at MaxQueues as long as some queues
// are idle. The idle queues that the same call uses are not removed.
func TestIdleQueuesMakeRoom(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	w := newMachineAtLatestLevel(t)
	for i := range MaxQueues {
		w.m.now++
		w.m.applyCommand(queueCmd(&fsmpb.SetQueue{Queue: fmt.Sprint("q", i)}))
	}
	r := w.do(submitCmd(&fsmpb.TaskSpec{Queue: "q0"}, &fsmpb.TaskSpec{Queue: "new1"}, &fsmpb.TaskSpec{Queue: "new2"}))
	if r.Outcome != Accepted || w.m.Queue("q0") == nil || w.m.Queue("q1") != nil || w.m.Queue("q2") != nil || w.m.Queue("q3") == nil {
		t.Errorf("submit: %+v", r)
	}
	if _, _, n := w.m.Counts(); n != MaxQueues {
		t.Errorf("%d queues, want %d", n, MaxQueues)
	}
	for w.m.idleQueues.Len() > 0 {
		it, _ := w.m.idleQueues.Min()
		w.m.applyCommand(queueCmd(&fsmpb.SetQueue{Queue: it.name, Paused: new(true)}))
	}
	if r := w.do(submitCmd(&fsmpb.TaskSpec{Queue: "new3"})); r.Outcome != QueuesFull {
		t.Errorf("with all queues in use: %+v", r)
	}
	if r := w.do(submitBatchCmd(&fsmpb.BatchSpec{FollowUp: []*fsmpb.TaskSpec{{Queue: "new3"}}})); r.Outcome != QueuesFull {
		t.Errorf("an empty batch whose follow-up has no queue: %+v", r)
	}
}

// TestUnnamedTotalsOnlyGrow checks that the totals for monitoring never decrease while queues are
// created and removed.
func TestUnnamedTotalsOnlyGrow(t *testing.T) {
	w := newMachineAtLatestLevel(t)
	submitted, trimmed := uint64(0), uint64(0)
	for i := range 3 * MaxNamedQueues {
		w.do(submitCmd(&fsmpb.TaskSpec{Queue: fmt.Sprint("q", i), Retain: new(int64(Second))}))
		w.do(cancelCmd("", uint64(i+1)))
		w.advance(Second)
		s, n := w.m.UnnamedTotals()
		if s < submitted || n < trimmed || s > submitted+1 {
			t.Fatalf("after %d queues: %d submitted after %d, %d trimmed after %d", i+1, s, submitted, n, trimmed)
		}
		submitted, trimmed = s, n
	}
	w.advance(2 * KeepQueue)
	checkMachine(t, w.m)
	if s, _ := w.m.UnnamedTotals(); s != submitted || w.m.queues.Len() != 0 || w.m.queuesReportedByNameCount != 0 {
		t.Errorf("%d submitted, was %d; %d queues are left", s, submitted, w.m.queues.Len())
	}
	if s, n := w.m.RemovedTotals(); s != 3*MaxNamedQueues || n != s {
		t.Errorf("removed queues had %d tasks, %d trimmed", s, n)
	}
}

func TestUnnamedTotalsCountBroadcastTargets(t *testing.T) {
	w := newMachineAtLatestLevel(t)
	for i := range MaxNamedQueues {
		w.do(submitCmd(&fsmpb.TaskSpec{Queue: fmt.Sprint("q", i)}))
	}
	w.do(openCmd(&fsmpb.OpenSession{Worker: "w", Boot: "a", Slots: 1, Queues: []*fsmpb.QueueWeight{{Queue: "unnamed"}}}))
	w.do(submitCmd(&fsmpb.TaskSpec{Queue: "unnamed", Broadcast: &fsmpb.BroadcastSpec{}}))
	if submitted, _ := w.m.UnnamedTotals(); submitted != 2 {
		t.Errorf("got %d submitted tasks, want the broadcast and its target", submitted)
	}
}

// TestLargeRetryAndDeletion checks that ticks continue the retry of a large pipeline, and the
// deletion of a queue with many records.
func TestLargeRetryAndDeletion(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	const children = 2*MaxTransitions + 10
	w := newMachineAtLatestLevel(t)
	w.do(submitCmd(&fsmpb.TaskSpec{Queue: "q"}))
	for n := 0; n < children; n += 1000 {
		specs := make([]*fsmpb.TaskSpec, min(1000, children-n))
		for i := range specs {
			specs[i] = &fsmpb.TaskSpec{Queue: "q", After: []uint64{1}}
		}
		w.do(submitCmd(specs...))
	}
	w.do(cancelCmd("", 1))
	w.advance(0)
	if n := w.m.Queue("q").Counts[Cancelled]; n != children+1 {
		t.Fatalf("%d tasks are cancelled", n)
	}
	w.do(&fsmpb.Command{Kind: &fsmpb.Command_Retry{Retry: &fsmpb.Retry{Tasks: []uint64{1}, Dependents: true}}})
	if n := w.m.Queue("q").Counts[Scheduled]; n == 0 || n > MaxTransitions || w.m.NextDue() != w.now {
		t.Errorf("the first entry has retried %d dependents", n)
	}
	checkMachine(t, w.m)
	w.advance(0)
	if n := w.m.Queue("q").Counts[Scheduled]; n != children {
		t.Errorf("%d dependents wait again, want %d", n, children)
	}
	checkMachine(t, w.m)
	w.do(cancelCmd("", 1))
	w.advance(0)
	if r := w.do(deleteQueueCmd("q", true)); r.Outcome != Accepted || r.Count != children+1 || w.m.Queue("q") == nil {
		t.Errorf("delete: %+v", r)
	}
	checkMachine(t, w.m)
	w.advance(0)
	if w.m.Queue("q") != nil {
		t.Errorf("the queue is still there: %+v", w.m.Queue("q"))
	}
}
