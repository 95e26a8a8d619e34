package fsm

import (
	"fmt"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func (w workflowTest) setQueueSettings(queue string, s *fsmpb.QueueSettings) {
	w.do(queueCmd(&fsmpb.SetQueue{Queue: queue, Settings: s}))
}

// fanOutCalls returns the n calls of a fan-out with the given concurrency limit.
func fanOutCalls(n int, limit uint32, spec *fsmpb.TaskSpec) (calls []*fsmpb.Park) {
	for i := range n {
		calls = append(calls, &fsmpb.Park{Kind: uint32(StepCall), Name: fmt.Sprint("c", i), Group: "g", Limit: limit, Call: spec})
	}
	return calls
}

func (w workflowTest) wantDeferralReason(id uint64, want HoldReason) {
	w.t.Helper()
	if got := HoldReason(w.task(id).WaitsForRoom().GetReason()); got != want {
		w.t.Fatalf("task %d waits for %q, want %q (S35)", id, got, want)
	}
	checkMachine(w.t, w.m)
}

func TestDeferredCallersWakeInOrder(t *testing.T) {
	w := newWorkflowTest(t)
	w.setQueueSettings("parts", &fsmpb.QueueSettings{MaxBytes: new(uint64(10))})
	call := fanOutCalls(1, 0, &fsmpb.TaskSpec{Queue: "parts", Payload: []byte("larger than the limit")})
	for range 4 {
		w.submit(&fsmpb.TaskSpec{})
	}
	for id := uint64(1); id <= 3; id++ {
		w.suspend(id, call...)
	}
	w.wantHistory(1, "c0?")
	w.advance(Minute)
	w.wantDeferralReason(2, HeldByLength)
	w.do(cancelCmd("", 5))
	w.suspend(4, call...)
	w.wantDeferralReason(4, HeldByLength)
	w.advance(0)
	w.wantDeferralReason(3, HeldByLength)
	w.suspend(2, call...)
	w.wantHistory(2, "c0?")
	w.do(cancelCmd("", 3))
	w.wantDeferralReason(3, NotHeld)
	w.setQueueSettings("parts", &fsmpb.QueueSettings{MaxBytes: new(uint64(100))})
	w.advance(Second)
	w.wantState(4, Ready)
}

func TestAQueueFullOfCallersAdmitsTheirChildren(t *testing.T) {
	w := newWorkflowTest(t)
	w.setQueueSettings(DefaultQueue, &fsmpb.QueueSettings{MaxTasks: new(uint64(1))})
	w.submit(&fsmpb.TaskSpec{})
	for id := uint64(1); id <= 3; id++ {
		w.suspend(id, fanOutCalls(2, 0, &fsmpb.TaskSpec{})...)
		w.wantHistory(id, "c0?")
		w.wantDeferralReason(id, HeldByLength)
	}
}

func TestARetryResumesTheFailuresOfEveryWave(t *testing.T) {
	w := newWorkflowTest(t)
	w.setQueueSettings(DefaultQueue, &fsmpb.QueueSettings{MaxTasks: new(uint64(1))})
	id := w.submit(&fsmpb.TaskSpec{})
	calls := fanOutCalls(4, 0, &fsmpb.TaskSpec{})
	for i := range calls {
		w.suspend(id, calls[i:]...)
		w.failPermanently(uint64(2 + i))
	}
	w.failPermanently(id)
	w.do(retryCmd(id))
	w.suspend(id)
	w.wantHistory(id, "c0? c1? c2? c3?")
	w.do(deleteCmd(5))
	for child := uint64(2); child < 4; child++ {
		w.wantDeferralReason(child+1, HeldByLength)
		w.succeed(child, "")
		w.advance(Second)
	}
	w.succeed(4, "")
	w.wantHistory(id, "c3! c0 c1 c2")
	w.wantState(id, Ready)
}

func TestADeferredCallIsNoReactionToAFailure(t *testing.T) {
	for second, want := range map[string]string{"b": "b a?", "fallback": "a! fallback"} {
		w := newWorkflowTest(t)
		w.setQueueSettings(DefaultQueue, &fsmpb.QueueSettings{MaxTasks: new(uint64(1))})
		call := func(name string) *fsmpb.Park {
			return &fsmpb.Park{Kind: uint32(StepCall), Name: name, Call: &fsmpb.TaskSpec{}}
		}
		id := w.submit(&fsmpb.TaskSpec{})
		w.suspend(id, call("a"), call("b"))
		w.failPermanently(2)
		w.suspend(id, call(second))
		w.succeed(3, "")
		w.failPermanently(id)
		w.do(retryCmd(id))
		w.wantHistory(id, want)
	}
}

func TestAFullQueueDefersOnlyItsOwnCalls(t *testing.T) {
	w := newWorkflowTest(t)
	w.setQueueSettings("full", &fsmpb.QueueSettings{MaxBytes: new(uint64(10))})
	id := w.submit(&fsmpb.TaskSpec{})
	calls := fanOutCalls(4, 0, &fsmpb.TaskSpec{Queue: "full", Payload: make([]byte, 6)})
	calls[2].Call, calls[3].Call = &fsmpb.TaskSpec{Queue: "full"}, &fsmpb.TaskSpec{Queue: "free"}
	w.suspend(id, calls...)
	w.wantHistory(id, "c0? c3?")
	w.wantDeferralReason(id, HeldByLength)
}

func TestFirstTaskOfKeyIsAdmittedBeforeLaterOnes(t *testing.T) {
	w := newWorkflowTest(t)
	keyed := &fsmpb.TaskSpec{ConcurrencyKey: "k"}
	plain := &fsmpb.TaskSpec{}
	first, other := w.submit(keyed), w.submit(plain)
	w.setQueueSettings(DefaultQueue, &fsmpb.QueueSettings{Ordered: new(uint32(Ordered)), MaxTasks: new(uint64(2))})
	w.suspend(first, fanOutCalls(1, 0, plain)...)
	w.suspend(other, fanOutCalls(1, 0, plain)...)
	w.suspend(4, fanOutCalls(2, 0, keyed)...)
	w.suspend(3, fanOutCalls(2, 0, keyed)...)
	w.wantHistory(3, "c0?")
	w.succeed(7, "")
}

func TestFullCallbackQueueRejectsSubmits(t *testing.T) {
	w := newWorkflowTest(t)
	w.setQueueSettings("next", &fsmpb.QueueSettings{MaxTasks: new(uint64(1))})
	next := []*fsmpb.TaskSpec{{Queue: "next"}}
	first := w.submit(&fsmpb.TaskSpec{OnSuccess: next})
	second := w.submit(&fsmpb.TaskSpec{OnSuccess: next})
	w.succeed(first, "")
	for _, c := range []*fsmpb.Command{
		submitCmd(&fsmpb.TaskSpec{OnSuccess: next}), submitBatchCmd(&fsmpb.BatchSpec{FollowUp: next}), openBatchCmd(&fsmpb.BatchSpec{OnSuccess: next}),
	} {
		if o := w.do(c).Outcome; o != CallbackQueueFull {
			t.Errorf("%v: %v", c, o)
		}
	}
	w.succeed(second, "")
	if w.m.Queue("next").Unfinished() != 2 {
		t.Error("an accepted callback was not submitted")
	}
}

func TestDeferredCallerWakesWhenOrderingApplies(t *testing.T) {
	ordered := &fsmpb.QueueSettings{Ordered: new(uint32(Ordered))}
	for name, change := range map[string]*fsmpb.Command{
		"its caller moves":             changeCmd(&fsmpb.Change{Queue: new("ordered")}, 2),
		"its queue is ordered":         queueCmd(&fsmpb.SetQueue{Settings: ordered}),
		"its child's queue is ordered": queueCmd(&fsmpb.SetQueue{Queue: "full", Settings: ordered}),
	} {
		for _, running := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/running=", running), func(t *testing.T) {
				w := newWorkflowTest(t)
				call := fanOutCalls(1, 0, &fsmpb.TaskSpec{Queue: "full"})
				w.setQueueSettings("ordered", ordered)
				w.setQueueSettings("full", &fsmpb.QueueSettings{MaxTasks: new(uint64(1))})
				w.do(submitCmd(&fsmpb.TaskSpec{}, &fsmpb.TaskSpec{ConcurrencyKey: "k"}))
				w.suspend(1, fanOutCalls(1, 0, &fsmpb.TaskSpec{})...)
				w.suspend(2, fanOutCalls(1, 0, &fsmpb.TaskSpec{})...)
				w.suspend(3, call...)
				if running {
					w.apply(stepCmd("w01", &fsmpb.StepDone{Task: 4, Fence: w.startAttempt(4), Start: call}), change, tickCmd())
					w.suspend(4)
				} else {
					w.suspend(4, call...)
					w.wantDeferralReason(4, HeldByLength)
					w.do(change)
					w.m = mustRestore(t, snapshotBytes(t, w.m))
					w.advance(0)
				}
				w.suspend(4, call...)
				w.wantHistory(4, "c0?")
			})
		}
	}
}
