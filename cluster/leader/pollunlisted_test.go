package leader

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// A poll that the network delays until after its retry has returned is assigned a task that the
// process never sees. The next poll receives that task immediately and before any others, even from
// another leader.
func TestNextPollGetsTasksOfDelayedPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		two := func(seq uint64, wait time.Duration) Poll {
			return Poll{Hello: hello("w", "b", 2, "q"), Seq: seq, Max: 2, Wait: wait}
		}
		if res := r.poll(two(1, 0)); len(res.Tasks) != 0 {
			t.Fatalf("got %v of nothing", res.Tasks)
		}
		r.submit("q", 1)
		late := r.poll(two(1, 0)).Tasks // the process never receives this response
		if len(late) != 1 {
			t.Fatalf("the late one got %v", late)
		}
		r.e.End(Leader{})
		r.begin(2)
		r.submit("q", 1)
		before := time.Now()
		got := r.poll(two(2, time.Minute)).Tasks
		if len(got) != 2 || got[0].Fence != late[0].Fence || got[0].Attempts != 1 || time.Since(before) > 0 {
			t.Fatalf("the next poll got %v after %v, want fence %d first", sortedFences(got), time.Since(before), late[0].Fence)
		}
		before = time.Now()
		if res := r.poll(withHeld(two(3, time.Second), got...)); len(res.Tasks) != 0 || time.Since(before) != time.Second {
			t.Errorf("a process that lists all that it runs got %v after %v", sortedFences(res.Tasks), time.Since(before))
		}
		r.checkFollowerMatches()
	})
}

// A poll that arrives after one with a higher Seq gets no tasks, and does not replace that poll.
func TestDelayedPollDoesNotReplaceNewerPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		next := make(chan PollResult, 1)
		go func() { next <- r.poll(newPoll("w", 5, time.Minute)) }()
		synctest.Wait()
		before, n := time.Now(), r.raft.entryCount()
		if late := r.poll(newPoll("w", 4, time.Minute)); len(late.Tasks) != 0 || late.NoMoreTasks || time.Since(before) > 0 || r.raft.entryCount() != n {
			t.Errorf("the late one got %+v after %v", late, time.Since(before))
		}
		r.submit("q", 1)
		if got := <-next; len(got.Tasks) != 1 {
			t.Errorf("the later one got %+v", got)
		}
	})
}

// If a poll replaces one whose command is on its way into the log, it receives the tasks that the
// command assigns.
func TestWaitingPollGetsTasksOfReplacedPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		r.poll(newPoll("w", 1, 0)) // opens the session
		r.raft.pause()
		go r.e.Poll(t.Context(), newPoll("w", 2, time.Minute))
		go r.e.Propose(t.Context(), submitTo("q", 1))
		synctest.Wait()
		got := make(chan PollResult, 1)
		go func() { got <- r.poll(newPoll("w", 3, time.Minute)) }()
		synctest.Wait()
		r.raft.resume()
		before := time.Now()
		if res := <-got; len(res.Tasks) != 1 || time.Since(before) > time.Second {
			t.Errorf("got %v after %v", sortedFences(res.Tasks), time.Since(before))
		}
	})
}

// abandonPoll submits a task, pauses Raft, and cancels poll 2 of worker w while its entry is
// uncommitted. It returns the task's id.
func abandonPoll(t *testing.T, r *rig) uint64 {
	t.Helper()
	r.poll(newPoll("w", 1, 0)) // opens the sessions
	r.poll(newPoll("other", 1, 0))
	id := r.submit("q", 1)[0]
	r.raft.pause()
	ctx, giveUp := context.WithCancel(t.Context())
	go r.e.Poll(ctx, newPoll("w", 2, time.Minute))
	synctest.Wait()
	giveUp()
	synctest.Wait()
	go r.e.Poll(t.Context(), newPoll("other", 2, time.Minute)) // the task is now planned for this poll
	synctest.Wait()
	return id
}

// A retry without a wait must not return an empty response while the abandoned first try is on its
// way into the log, because the process may never poll again.
func TestRetryGetsTasksOfAbandonedPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		abandonPoll(t, r)
		got := make(chan PollResult, 1)
		go func() { got <- r.poll(newPoll("w", 2, 0)) }()
		synctest.Wait()
		r.raft.resume()
		if res := <-got; len(res.Tasks) != 1 {
			t.Fatalf("the repeat got %v, want the task of the first request", sortedFences(res.Tasks))
		}
		synctest.Wait()
		n := r.raft.entryCount()
		r.poll(newPoll("other", 3, 0))
		if r.raft.entryCount() != n {
			t.Errorf("a later poll without tasks wrote %d entries, want 0", r.raft.entryCount()-n)
		}
	})
}

// If leadership is lost while the abandoned poll is uncommitted, the retry fails, and the next
// leader returns the task.
func TestRetryOfAbandonedPollAcrossLeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		id := abandonPoll(t, r)
		failed := make(chan error, 1)
		go func() {
			_, _, err := r.e.Poll(t.Context(), newPoll("w", 2, 0))
			failed <- err
		}()
		synctest.Wait()

		r.raft.fail(ErrUncertain, true) // committed, but this leader does not learn it
		r.e.End(Leader{Name: "n2"})
		r.raft.resume()
		if err := <-failed; err == nil {
			t.Error("the old leader answered the repeat, want an error")
		}
		synctest.Wait()
		r.raft.fail(nil, false)
		r.begin(r.e.leadership.Load().term + 1)
		if res := r.poll(newPoll("w", 2, 0)); len(res.Tasks) != 1 || res.Tasks[0].ID != id {
			t.Errorf("the new leader answered %v, want the attempt of task %d", sortedFences(res.Tasks), id)
		}
	})
}

func TestPollReturnsUnlistedAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		r.submit("q", 3)
		all := r.poll(Poll{Hello: hello("w", "b", 3, "q"), Seq: 1, Max: 3}).Tasks
		for i := range all {
			p := Poll{Hello: hello("w", "b", 3, "q"), Seq: uint64(i + 2), Max: 1, Wait: time.Minute}
			p.Held = sortedFences(slices.Delete(slices.Clone(all), i, i+1))
			if got := r.poll(p).Tasks; len(got) != 1 || got[0].Fence != all[i].Fence {
				t.Errorf("without fence %d got %v", all[i].Fence, sortedFences(got))
			}
		}
	})
}
