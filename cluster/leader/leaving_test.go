package leader

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// The tasks of a draining worker are released soon after its stream closes, and that does not count
// as a crash (S7).
func TestDrainingWorkerDisconnectIsNotCrash(t *testing.T) {
	cases := map[string]struct {
		recorded, selfFence bool
		after               time.Duration // time until another worker gets the task
		crashes             uint32
	}{
		"recorded":           {true, false, disconnectGracePeriod, 0},
		"not in the log yet": {false, false, disconnectGracePeriod, 0},
		"fences itself":      {true, true, 10 * time.Second, 0},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t, &Config{SessionTTL: 10 * time.Second})
				defer r.close()
				r.apply(setQueueCommand("q", &fsmpb.QueueSettings{SelfFence: new(c.selfFence)}))
				a := r.attach(hello("a", "b", 1, "q"))
				r.submit("q", 1)
				r.next(a)
				if c.recorded {
					if err := a.Drain(t.Context()); err != nil {
						t.Fatal(err)
					}
				} else {
					ctx, cancel := context.WithCancel(t.Context())
					cancel() // the Drain is cancelled before it enters an entry
					_ = a.Drain(ctx)
				}
				h := hello("b", "b", 1, "q")
				h.TTL = time.Hour
				b := r.attach(h)
				began := time.Now()
				a.Close()
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				got, err := b.Next(ctx)
				if err != nil || len(got.Assignments) != 1 || got.Assignments[0].Crashes != c.crashes {
					t.Fatalf("the other worker got %+v, %v", got, err)
				}
				if d := time.Since(began); d < c.after || d > c.after+time.Second {
					t.Errorf("it got the task after %v, want %v", d, c.after)
				}
			})
		})
	}
}

// A draining worker that attaches again within the grace period keeps its tasks, as after a network
// failure or a pause. If it attaches later, it can still complete the tasks that no other worker
// has taken.
func TestDrainingWorkerCanReattach(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		r.raiseFeatureLevel()
		h := hello("a", "b", 1, "q")
		s := r.attach(h)
		r.submit("q", 1)
		held := r.next(s).Assignments
		if err := s.Drain(t.Context()); err != nil {
			t.Fatal(err)
		}
		s.Close()
		time.Sleep(disconnectGracePeriod / 2)
		h.Held = sortedFences(held)
		s = r.attach(h)
		time.Sleep(2 * disconnectGracePeriod)
		if x := r.task(held[0].ID); x.State != fsm.Running {
			t.Errorf("after a short cut the task is %v", x.State)
		}
		if err := s.Drain(t.Context()); err != nil {
			t.Fatal(err)
		}
		s.Close()
		time.Sleep(2 * disconnectGracePeriod)
		if x := r.task(held[0].ID); x.State != fsm.Ready || !x.Redeemable {
			t.Errorf("after a long cut the task is %v", x.State)
		}
		s = r.attach(h)
		r.complete(s, held...)
		if b := r.next(s); len(b.Outcomes) != 1 || b.Outcomes[0].Outcome != fsm.Accepted {
			t.Errorf("its report: %+v", b)
		}
	})
}

// A new leader gives a draining worker a full TTL to attach, because no worker has a stream right
// after a leader change.
func TestNewLeaderGivesDrainingWorkersFullTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, &Config{SessionTTL: 10 * time.Second})
		defer r.close()
		r.raiseFeatureLevel()
		s := r.attach(hello("a", "b", 1, "q"))
		r.submit("q", 1)
		held := r.next(s).Assignments
		if err := s.Drain(t.Context()); err != nil {
			t.Fatal(err)
		}
		r.e.End(Leader{Name: "n2"})
		s.Close()
		synctest.Wait()
		r.begin(2)
		time.Sleep(5 * time.Second)
		if x := r.task(held[0].ID); x.State != fsm.Running {
			t.Errorf("the task is %v before the TTL is over", x.State)
		}
		time.Sleep(6 * time.Second)
		if x := r.task(held[0].ID); x.State != fsm.Ready || x.Crashes != 0 {
			t.Errorf("the task is %v with %d crashes", x.State, x.Crashes)
		}
	})
}
