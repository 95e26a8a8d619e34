package leader

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func TestPullSessionWithoutHeartbeatsLivesAsLongAsItsAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		c := submitTo("q", 1)
		timeout := int64(time.Minute)
		c.GetSubmit().Tasks[0].Timeout = &timeout
		if _, _, err := r.e.Propose(t.Context(), c); err != nil {
			t.Fatal(err)
		}
		got := r.poll(newPoll("w", 1, 0)).Tasks[0]
		time.Sleep(55 * time.Second)
		if r.session("w") == nil {
			t.Fatal("expired while its attempt may run")
		}
		if o := r.completeUnary("w", got); o != fsm.Accepted {
			t.Errorf("complete: %v", o)
		}
		time.Sleep(2 * time.Minute)
		if r.session("w") != nil {
			t.Error("lives on though nothing is heard and nothing runs")
		}
	})
}

// A slot that a task of one queue frees is filled from the worker's other queues (L6).
func TestWaitingPollUsesSlotFreedInAnotherQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		p := newPoll("w", 1, 0)
		p.Hello = hello("w", "b", 1, "q", "other")
		r.submit("other", 1)
		held := r.poll(p).Tasks
		r.submit("q", 1)
		p.Seq, p.Wait = 2, time.Minute
		p = withHeld(p, held...)
		next := make(chan PollResult, 1)
		go func() { next <- r.poll(p) }()
		synctest.Wait()
		r.submit("elsewhere", 1) // every apply checks a new poll
		before := time.Now()
		r.completeUnary("w", held[0])
		if res := <-next; len(res.Tasks) != 1 || time.Since(before) > 0 {
			t.Errorf("got %+v after %v", res, time.Since(before))
		}
	})
}

func TestUnaryHeartbeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		if _, _, err := r.e.Heartbeat(t.Context(), "w", "b", nil); rejectionOutcome(err) != fsm.NoSession {
			t.Errorf("no session: %v", err)
		}
		ids := r.submit("q", 1)
		got := r.poll(newPoll("w", 1, 0)).Tasks[0]
		if _, _, err := r.e.Heartbeat(t.Context(), "w", "b2", nil); rejectionOutcome(err) != fsm.BootReplaced {
			t.Errorf("another boot: %v", err)
		}
		for range 15 {
			aborts, ttl, err := r.e.Heartbeat(t.Context(), "w", "b", []uint64{got.Fence})
			if err != nil || len(aborts) != 0 || ttl != fsm.SessionTTL {
				t.Fatalf("got %v, %v, %v", aborts, ttl, err)
			}
			time.Sleep(2 * time.Second)
		}
		_, _, err := r.e.Propose(t.Context(), &fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: ids}}})
		if err != nil {
			t.Fatal(err)
		}
		aborts, _, err := r.e.Heartbeat(t.Context(), "w", "b", []uint64{got.Fence, 99})
		if err != nil || len(aborts) != 2 || aborts[0].Cause != fsm.CauseCancelled || aborts[1].Fence != 99 {
			t.Errorf("got %v, %v", aborts, err)
		}
		time.Sleep(11 * time.Second) // the session has sent heartbeats, so it expires without them
		if r.session("w") != nil {
			t.Error("not expired after the TTL")
		}
	})
}

// The next leader knows that a pull session sends heartbeats. It expires the session after one TTL
// without them, instead of waiting for the timeouts of its attempts.
func TestNextLeaderExpectsPullHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		r.submit("q", 1)
		got := r.poll(newPoll("w", 1, 0)).Tasks[0]
		beat := func() {
			if _, _, err := r.e.Heartbeat(t.Context(), "w", "b", []uint64{got.Fence}); err != nil {
				t.Fatal(err)
			}
		}
		r.raft.fail(ErrUncertain, false)
		beat() // received, but cannot be recorded
		synctest.Wait()
		r.raft.fail(nil, false)
		n := r.raft.entryCount()
		for range 5 {
			time.Sleep(2 * time.Second)
			beat()
		}
		synctest.Wait()
		if entries, _ := r.raft.entriesSince(n); len(entries) != 1 {
			t.Errorf("%d entries for several heartbeats", len(entries))
		}
		r.e.End(Leader{})
		r.begin(2)
		time.Sleep(9 * time.Second)
		if r.session("w") == nil {
			t.Error("expired before one TTL of the new leader")
		}
		time.Sleep(2 * time.Second)
		if r.session("w") != nil {
			t.Error("not expired after one TTL of the new leader")
		}
	})
}

func TestPollUpdatesSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		r.poll(newPoll("w", 1, 0))
		r.submit("other", 2)
		p := newPoll("w", 2, 0)
		p.Hello = hello("w", "b", 2, "other")
		p.Max = 2
		if res := r.poll(p); len(res.Tasks) != 2 {
			t.Errorf("got %+v", res)
		}
	})
}
