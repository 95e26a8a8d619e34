package fsm

import (
	"fmt"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func (w flows) set(queue string, s *fsmpb.QueueSettings) {
	w.do(queueCmd(&fsmpb.SetQueue{Queue: queue, Settings: s}))
}

// groupOf returns the calls of a fan-out.
func groupOf(n int, limit uint32, spec *fsmpb.TaskSpec) (calls []*fsmpb.Park) {
	for i := range n {
		calls = append(calls, &fsmpb.Park{Kind: uint32(StepCall), Name: fmt.Sprint("c", i), Group: "g", Limit: limit, Call: spec})
	}
	return calls
}

func (w flows) waitsForRoom(id uint64, want HoldReason) {
	w.t.Helper()
	if got := HoldReason(w.task(id).WaitsForRoom().GetReason()); got != want {
		w.t.Fatalf("task %d waits for %q, want %q (S35)", id, got, want)
	}
	check(w.t, w.m)
}

func TestCallersGetRoomInTurn(t *testing.T) {
	w := newFlows(t)
	w.set("parts", &fsmpb.QueueSettings{MaxBytes: new(uint64(10))})
	call := groupOf(1, 0, &fsmpb.TaskSpec{Queue: "parts", Payload: []byte("larger than the limit")})
	for range 4 {
		w.submit(&fsmpb.TaskSpec{})
	}
	for id := uint64(1); id <= 3; id++ {
		w.suspend(id, call...)
	}
	w.has(1, "c0?")
	w.advance(Minute)
	w.waitsForRoom(2, HeldByLength)
	w.do(cancelCmd("", 5))
	w.suspend(4, call...)
	w.waitsForRoom(4, HeldByLength)
	w.advance(0)
	w.waitsForRoom(3, HeldByLength)
	w.suspend(2, call...)
	w.has(2, "c0?")
	w.do(cancelCmd("", 3))
	w.waitsForRoom(3, NotHeld)
	w.set("parts", &fsmpb.QueueSettings{MaxBytes: new(uint64(100))})
	w.advance(Second)
	w.is(4, Ready)
}

func TestAQueueFullOfCallersAdmitsTheirChildren(t *testing.T) {
	w := newFlows(t)
	w.set(DefaultQueue, &fsmpb.QueueSettings{MaxTasks: new(uint64(1))})
	w.submit(&fsmpb.TaskSpec{})
	for id := uint64(1); id <= 3; id++ {
		w.suspend(id, groupOf(2, 0, &fsmpb.TaskSpec{})...)
		w.has(id, "c0?")
		w.waitsForRoom(id, HeldByLength)
	}
}

func TestARetryResumesTheFailuresOfEveryWave(t *testing.T) {
	w := newFlows(t)
	w.set(DefaultQueue, &fsmpb.QueueSettings{MaxTasks: new(uint64(1))})
	id, calls := w.submit(&fsmpb.TaskSpec{}), groupOf(4, 0, &fsmpb.TaskSpec{})
	for i := range calls {
		w.suspend(id, calls[i:]...)
		w.die(uint64(2 + i))
	}
	w.die(id)
	w.do(retryCmd(id))
	w.suspend(id)
	w.has(id, "c0? c1? c2? c3?")
	w.do(deleteCmd(5))
	for child := uint64(2); child < 4; child++ {
		w.waitsForRoom(child+1, HeldByLength)
		w.succeed(child, "")
		w.advance(Second)
	}
	w.succeed(4, "")
	w.has(id, "c3! c0 c1 c2")
	w.is(id, Ready)
}

func TestADeferredCallIsNoReactionToAFailure(t *testing.T) {
	for second, want := range map[string]string{"b": "b a?", "fallback": "a! fallback"} {
		w := newFlows(t)
		w.set(DefaultQueue, &fsmpb.QueueSettings{MaxTasks: new(uint64(1))})
		call := func(name string) *fsmpb.Park {
			return &fsmpb.Park{Kind: uint32(StepCall), Name: name, Call: &fsmpb.TaskSpec{}}
		}
		id := w.submit(&fsmpb.TaskSpec{})
		w.suspend(id, call("a"), call("b"))
		w.die(2)
		w.suspend(id, call(second))
		w.succeed(3, "")
		w.die(id)
		w.do(retryCmd(id))
		w.has(id, want)
	}
}

func TestAFullQueueDefersOnlyItsOwnCalls(t *testing.T) {
	w := newFlows(t)
	w.set("full", &fsmpb.QueueSettings{MaxBytes: new(uint64(10))})
	id, calls := w.submit(&fsmpb.TaskSpec{}), groupOf(4, 0, &fsmpb.TaskSpec{Queue: "full", Payload: make([]byte, 6)})
	calls[2].Call, calls[3].Call = &fsmpb.TaskSpec{Queue: "full"}, &fsmpb.TaskSpec{Queue: "free"}
	w.suspend(id, calls...)
	w.has(id, "c0? c3?")
	w.waitsForRoom(id, HeldByLength)
}

func TestTheFirstOfAKeyGetsRoomBeforeThoseBehindIt(t *testing.T) {
	w, keyed, plain := newFlows(t), &fsmpb.TaskSpec{ConcurrencyKey: "k"}, &fsmpb.TaskSpec{}
	first, other := w.submit(keyed), w.submit(plain)
	w.set(DefaultQueue, &fsmpb.QueueSettings{Ordered: new(uint32(Ordered)), MaxTasks: new(uint64(2))})
	w.suspend(first, groupOf(1, 0, plain)...)
	w.suspend(other, groupOf(1, 0, plain)...)
	w.suspend(4, groupOf(2, 0, keyed)...)
	w.suspend(3, groupOf(2, 0, keyed)...)
	w.has(3, "c0?")
	w.succeed(7, "")
}

func TestAFullQueueRejectsThoseWhoFeedIt(t *testing.T) {
	w := newFlows(t)
	w.set("next", &fsmpb.QueueSettings{MaxTasks: new(uint64(1))})
	next := []*fsmpb.TaskSpec{{Queue: "next"}}
	first, second := w.submit(&fsmpb.TaskSpec{OnSuccess: next}), w.submit(&fsmpb.TaskSpec{OnSuccess: next})
	w.succeed(first, "")
	for _, c := range []*fsmpb.Command{
		submitCmd(&fsmpb.TaskSpec{OnSuccess: next}), submitBatchCmd(&fsmpb.BatchSpec{FollowUp: next}), openBatchCmd(&fsmpb.BatchSpec{OnSuccess: next}),
	} {
		if o := w.do(c).Outcome; o != CallbackQueueFull {
			t.Errorf("%v: %v", c, o)
		}
	}
	if w.succeed(second, ""); w.m.Queue("next").Unfinished() != 2 {
		t.Error("an accepted callback was not submitted")
	}
}

func TestACallerThatComesToMeetAnOrderStopsWaiting(t *testing.T) {
	ordered := &fsmpb.QueueSettings{Ordered: new(uint32(Ordered))}
	for name, change := range map[string]*fsmpb.Command{
		"its caller moves":             changeCmd(&fsmpb.Change{Queue: new("ordered")}, 2),
		"its queue is ordered":         queueCmd(&fsmpb.SetQueue{Settings: ordered}),
		"its child's queue is ordered": queueCmd(&fsmpb.SetQueue{Queue: "full", Settings: ordered}),
	} {
		for _, running := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/running=", running), func(t *testing.T) {
				w, call := newFlows(t), groupOf(1, 0, &fsmpb.TaskSpec{Queue: "full"})
				w.set("ordered", ordered)
				w.set("full", &fsmpb.QueueSettings{MaxTasks: new(uint64(1))})
				w.do(submitCmd(&fsmpb.TaskSpec{}, &fsmpb.TaskSpec{ConcurrencyKey: "k"}))
				w.suspend(1, groupOf(1, 0, &fsmpb.TaskSpec{})...)
				w.suspend(2, groupOf(1, 0, &fsmpb.TaskSpec{})...)
				w.suspend(3, call...)
				if running {
					w.apply(stepCmd("w01", &fsmpb.StepDone{Task: 4, Fence: w.attempt(4), Start: call}), change, tickCmd())
					w.suspend(4)
				} else {
					w.suspend(4, call...)
					w.waitsForRoom(4, HeldByLength)
					w.do(change)
					w.m = restored(t, snapshotBytes(t, w.m))
					w.advance(0)
				}
				w.suspend(4, call...)
				w.has(4, "c0?")
			})
		}
	}
}
