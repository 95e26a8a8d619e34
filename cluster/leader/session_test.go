package leader

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
)

func (r *rig) session(worker string) *fsm.Session {
	r.state.mu.RLock()
	defer r.state.mu.RUnlock()
	return r.state.machine.SessionOf(worker)
}

func TestNewLeaderGivesEverySessionOneTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		for _, w := range []string{"a", "b"} {
			r.attach(hello(w, "b", 1, "q")).Close()
		}
		time.Sleep(9 * time.Second)
		r.e.End(Leader{Name: "n2"})
		r.begin(2)
		time.Sleep(9 * time.Second)
		if r.session("a") == nil || r.session("b") == nil {
			t.Error("expired before one TTL of the new leader")
		}
		time.Sleep(2 * time.Second)
		if r.session("a") != nil || r.session("b") != nil {
			t.Error("not expired after one TTL of the new leader")
		}
	})
}

// A leader whose process was paused (by SIGSTOP, or by suspending the machine) could not receive
// heartbeats, so the pause is added to every deadline.
func TestLeaderPauseDoesNotExpireSessions(t *testing.T) {
	r := newIdleRig(t, nil, systemTimeSource())
	defer r.close()
	h := &fakeTime{wall: time.Now().UnixNano()}
	l := newLeadership(r.e, 1)
	r.e.mono = h.source().mono
	l.load(r.state.machine)
	s := l.trackSession(&fsm.Session{ID: 1, Worker: "w", TTL: int64(10 * time.Second)})
	checkAfter := func(d time.Duration) bool {
		h.advance(d)
		l.checkSessions()
		return l.isOverdue(s)
	}
	for range 4 * 9 {
		if checkAfter(sessionCheckInterval) {
			t.Fatal("overdue before its TTL")
		}
	}
	h.advance(time.Hour) // the process is paused
	if l.isUnresponsive(s) != true || l.isOverdue(s) {
		t.Error("the frozen hour counts before the sweeper has run")
	}
	if checkAfter(0) {
		t.Error("the frozen hour counts")
	}
	for range 2 {
		checkAfter(sessionCheckInterval)
	}
	if !checkAfter(sessionCheckInterval) {
		t.Error("never overdue")
	}
}

func TestLeaderPauseDoesNotAllowTakeover(t *testing.T) {
	r := newIdleRig(t, nil, systemTimeSource())
	defer r.close()
	h := &fakeTime{}
	l := newLeadership(r.e, 1)
	r.e.mono = h.source().mono
	l.load(r.state.machine)
	s := l.trackSession(&fsm.Session{ID: 1, Worker: "w", Boot: "b", TTL: int64(10 * time.Second)})
	h.advance(time.Hour)
	if l.isUnresponsive(s) {
		t.Error("two heartbeats count as missed, though they could not be received")
	}
	if _, err := l.canReplaceSession(t.Context(), "w", "b2"); rejectionOutcome(err) != fsm.WorkerIDInUse {
		t.Errorf("got %v", err)
	}
}

// A poll from a replaced process fails with BootReplaced, and not with WorkerIDInUse.
func TestPollOfReplacedProcessFailsWithBootReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		r.attach(hello("w", "old", 1, "q")).Close()
		r.attach(hello("w", "b", 1, "q"))
		p := newPoll("w", 1, 0)
		p.Boot = "old"
		if _, _, err := r.e.Poll(t.Context(), p); rejectionOutcome(err) != fsm.BootReplaced {
			t.Errorf("beside the live stream of its successor: %v", err)
		}
	})
}

func TestHeartbeatBeforeTheExpiryIsProposedSavesTheSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		s := r.attach(hello("w", "b", 1, "q"))
		filled := r.fillPipeline() // keeps the proposer from proposing the expiry
		time.Sleep(12 * time.Second)
		s.Heartbeat(1, 0, 0)
		r.raft.resume()
		filled()
		time.Sleep(time.Second)
		if r.session("w") == nil {
			t.Error("expired")
		}
	})
}

// A worker counts a heartbeat only once it is acknowledged. Self-fencing attempts stop 0.99 TTL −
// 500 ms after the latest acknowledged heartbeat, so the next one must be acknowledged by then.
func TestHeartbeatsAreAcknowledgedInTime(t *testing.T) {
	for _, ttl := range []time.Duration{time.Second, 1200 * time.Millisecond, 2 * time.Second, 10 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, nil)
			defer r.close()
			h := hello("w", "b", 1, "q")
			h.TTL = ttl
			s := r.attach(h)
			answers := make(chan uint64)
			go func() { // blocks in Next before the heartbeat arrives
				for b, err := s.Next(t.Context()); err == nil; b, err = s.Next(t.Context()) {
					answers <- b.HeartbeatSeq
				}
			}()
			every := s.Attached().HeartbeatEvery
			for seq := uint64(1); seq <= 30; seq++ {
				synctest.Wait()
				sent := time.Now()
				s.Heartbeat(seq, 0, 0)
				if got := <-answers; got != seq {
					t.Fatalf("got an answer to heartbeat %d, want %d", got, seq)
				}
				waited := time.Since(sent)
				if left := ttl*99/100 - 500*time.Millisecond - every - waited; left < ttl/10 {
					t.Fatalf("with a TTL of %v, answered after %v: %v before the end", ttl, waited, left)
				}
				time.Sleep(every - waited + time.Duration(seq)*time.Millisecond)
			}
		})
	}
}

func TestTimeoutsOfALeaderlessGapFireOneTTLLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		h := hello("w", "b", 2, "q")
		h.TTL = time.Hour
		s := r.attach(h)
		c := submitTo("q", 2)
		timeouts := []int64{int64(5 * time.Second), int64(time.Minute)}
		for i, spec := range c.GetSubmit().Tasks {
			spec.Timeout = &timeouts[i]
		}
		if _, _, err := r.e.Propose(t.Context(), c); err != nil {
			t.Fatal(err)
		}
		held := r.next(s).Assignments
		r.e.End(Leader{})
		time.Sleep(10 * time.Second) // there is no leader
		r.begin(2)
		time.Sleep(9 * time.Second)
		if x := r.task(held[0].ID); x.State != fsm.Running {
			t.Errorf("one TTL after the gap is not over: %v", x.State)
		}
		time.Sleep(2 * time.Second)
		if x := r.task(held[0].ID); x.State != fsm.Stopping {
			t.Errorf("one TTL after the gap: %v", x.State)
		}
	})
}

// Only the timeouts that fell due without a leader are postponed. All other timers fire on time,
// and the leader does not spin.
func TestPostponedTimeoutsDoNotDelayOtherTimers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		h := hello("w", "b", 4, "q")
		h.TTL = time.Hour
		s := r.attach(h)
		c := submitTo("q", 5)
		tasks := c.GetSubmit().Tasks
		for i, timeout := range []time.Duration{5 * time.Second, 6 * time.Second, 12 * time.Second} {
			tasks[i].Timeout = new(int64(timeout))
		}
		tasks[3].Delay, tasks[4].Delay = int64(8*time.Second), int64(13*time.Second)
		r.apply(c)
		held := r.next(s).Assignments
		r.e.End(Leader{})
		time.Sleep(10 * time.Second) // there is no leader
		r.begin(2)
		h.Held = sortedFences(held)
		s = r.attach(h)
		_, n := r.raft.entriesSince(0)
		if b := r.next(s); len(b.Assignments) != 1 || b.Assignments[0].ID != 4 {
			t.Errorf("the task whose delay ended in the gap: %+v", b)
		}
		r.complete(s, held[0]) // it was done in time, but there was no leader to report to
		if b := r.next(s); len(b.Outcomes) != 1 || b.Outcomes[0].Outcome != fsm.Accepted {
			t.Errorf("the report of a spared attempt: %+v", b)
		}
		before := time.Now()
		if b := r.next(s); len(b.Aborts) != 1 || b.Aborts[0].Task != 3 || time.Since(before) > 3*time.Second {
			t.Errorf("the timeout under the new leader: %+v after %v", b, time.Since(before))
		}
		if b := r.next(s); len(b.Assignments) != 1 || b.Assignments[0].ID != 5 || time.Since(before) > 4*time.Second {
			t.Errorf("the delay under the new leader: %+v after %v", b, time.Since(before))
		}
		if b := r.next(s); len(b.Aborts) != 1 || b.Aborts[0].Task != 2 || time.Since(before) < 9*time.Second || time.Since(before) > 11*time.Second {
			t.Errorf("the spared attempt: %+v after %v, want 10s", b, time.Since(before))
		}
		if entries, _ := r.raft.entriesSince(n); len(entries) > 10 {
			t.Errorf("%d entries", len(entries))
		}
	})
}

func TestStampsIncreaseAcrossTerms(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		r.submit("q", 3)
		r.e.End(Leader{})
		r.begin(2)
		r.submit("q", 1)
		entries, _ := r.raft.entriesSince(0)
		if !slices.IsSortedFunc(entries, func(a, b *fsm.Entry) int { return int(a.Now - b.Now) }) {
			t.Error("the table's clock went back")
		}
		if last := entries[len(entries)-1]; last.Term != 2 || last.Level != feature.Floor {
			t.Errorf("header %+v", last.Header)
		}
	})
}
