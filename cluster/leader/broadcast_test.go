package leader

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// broadcast submits a broadcast and returns its id.
func (r *rig) broadcast(queue string) uint64 {
	r.t.Helper()
	cmd := submitTo(queue, 1)
	cmd.GetSubmit().Tasks[0].Broadcast = &fsmpb.BroadcastSpec{}
	res, _, err := r.e.Propose(r.t.Context(), cmd)
	if err != nil || len(res.IDs) != 1 {
		r.t.Fatalf("broadcast: %v, %v", res.IDs, err)
	}
	return res.IDs[0]
}

// deliveredTarget returns the broadcast target in a delivery, and fails the test if there is none.
func deliveredTarget(t *testing.T, b Delivery) *fsm.Task {
	t.Helper()
	for _, x := range b.Assignments {
		if isBroadcastTask(x) {
			return x
		}
	}
	t.Fatalf("no target among %d assignments", len(b.Assignments))
	return nil
}

func TestBusyWorkerGetsBroadcastsOneAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		s := r.attach(hello("w", "b", 1, "q"))
		r.submit("q", 3)
		held := r.next(s).Assignments // fills the worker's only slot
		first, second := r.broadcast("ops"), r.broadcast("ops")
		x := deliveredTarget(t, r.next(s))
		if x.Extras.Target.Broadcast != first {
			t.Fatalf("got the target of %d, want %d's", x.Extras.Target.Broadcast, first)
		}
		r.complete(s, x)
		b := r.next(s)
		if len(b.Assignments) == 0 { // the outcome may arrive in a separate delivery
			b = r.next(s)
		}
		y := deliveredTarget(t, b)
		if y.Extras.Target.Broadcast != second || len(b.Assignments) != 1 {
			t.Fatalf("then got %d assignments, the target of %d", len(b.Assignments), y.Extras.Target.Broadcast)
		}
		r.complete(s, held...) // frees the regular slot, but not the slot for targets
		b = r.next(s)
		if len(b.Assignments) != 1 || isBroadcastTask(b.Assignments[0]) {
			t.Fatalf("for the freed slot got %d assignments", len(b.Assignments))
		}
		r.complete(s, y)
		r.next(s)
		synctest.Wait()
		for _, id := range []uint64{first, second} {
			if got := r.task(id); got.State != fsm.Succeeded {
				t.Errorf("broadcast %d is %v", id, got.State)
			}
		}
		r.checkFollowerMatches()
	})
}

func TestBroadcastsReachPollsAndReattachedStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		poll := Poll{Hello: hello("p", "b", 1, "q"), Seq: 1, Max: 1, Wait: time.Second}
		if res, _, err := r.e.Poll(t.Context(), poll); err != nil || len(res.Tasks) != 0 {
			t.Fatalf("poll: %v, %v", res.Tasks, err)
		}
		s := r.attach(hello("w", "b", 1, "q"))
		id := r.broadcast("q")
		x := deliveredTarget(t, r.next(s))
		s.Close()
		s = r.attach(hello("w", "b", 1, "q")) // lists no fences, as if the assignment was lost
		if again := deliveredTarget(t, r.next(s)); again.Fence != x.Fence {
			t.Errorf("after the attach got fence %d, want %d again", again.Fence, x.Fence)
		}
		r.complete(s, x)
		poll.Seq = 2 // the target has been waiting for this poll
		res, _, err := r.e.Poll(t.Context(), poll)
		if err != nil || len(res.Tasks) != 1 || !isBroadcastTask(res.Tasks[0]) {
			t.Fatalf("the poll got %v, %v", res.Tasks, err)
		}
		same, _, err := r.e.Poll(t.Context(), poll)
		if err != nil || len(same.Tasks) != 1 || same.Tasks[0].Fence != res.Tasks[0].Fence {
			t.Errorf("the same poll got %v, %v", same.Tasks, err)
		}
		waits := make(chan PollResult, 1)
		go func() {
			poll.Seq = 3
			poll.Wait = time.Minute
			poll.Held = sortedFences(res.Tasks)
			res, _, _ := r.e.Poll(t.Context(), poll)
			waits <- res
		}()
		synctest.Wait() // the poll waits, and the completion below frees its slot for targets
		_, _, err = r.e.Propose(t.Context(), &fsmpb.Command{Principal: "worker:p", Kind: &fsmpb.Command_Complete{Complete: &fsmpb.Complete{
			Worker: "p", Boot: "b", Items: []*fsmpb.Completion{{Task: res.Tasks[0].ID, Fence: res.Tasks[0].Fence, Digest: 1}},
		}}})
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if got := r.task(id); got.State != fsm.Succeeded {
			t.Errorf("the broadcast is %v", got.State)
		}
		next := r.broadcast("q")
		if res := <-waits; len(res.Tasks) != 1 || res.Tasks[0].Extras.Target.Broadcast != next {
			t.Errorf("the waiting poll got %v", res.Tasks)
		}
		r.checkFollowerMatches()
	})
}

func TestBroadcastWaitsForPausedQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		s := r.attach(hello("w", "b", 1, "q"))
		pause := func(on bool) {
			t.Helper()
			_, _, err := r.e.Propose(t.Context(), &fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: "ops", Paused: &on}}})
			if err != nil {
				t.Fatal(err)
			}
		}
		pause(true)
		r.broadcast("ops")
		synctest.Wait()
		if n := r.task(2).Attempts; n != 0 {
			t.Fatalf("%d attempts in a paused queue", n)
		}
		pause(false)
		deliveredTarget(t, r.next(s))
	})
}

func TestTargetIsAssignedAgainAfterFailedEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		s := r.attach(hello("w", "b", 1, "q"))
		r.raft.pause()
		done := make(chan struct{})
		go func() {
			r.broadcast("q")
			close(done)
		}()
		synctest.Wait()
		r.raft.resume()
		<-done
		r.raft.fail(ErrUncertain, false) // the assignment's entry fails, and no other leader is announced
		synctest.Wait()
		r.raft.fail(nil, false)
		deliveredTarget(t, r.next(s))
	})
}
