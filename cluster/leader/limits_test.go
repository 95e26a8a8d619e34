package leader

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func (r *rig) setQueueSettings(queue string, s *fsmpb.QueueSettings) {
	r.t.Helper()
	if _, _, err := r.e.Propose(r.t.Context(), setQueueCommand(queue, s)); err != nil {
		r.t.Fatal(err)
	}
}

// A rate-limited queue wakes the leader when the limit allows the next task. Tasks are assigned at
// the pace of the limit without any other activity, and afterwards there are no further entries.
func TestRateLimitWakesTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		r.setQueueSettings("q", &fsmpb.QueueSettings{Rate: &fsmpb.RateLimit{Tokens: 10, Period: int64(time.Second), Burst: 2}})
		h := hello("w", "b", 16, "q")
		h.TTL = time.Hour
		s := r.attach(h)
		begin := time.Now()
		r.submit("q", 6)
		for n := 0; n < 6; {
			b := r.next(s)
			for range b.Assignments {
				n++
				want := time.Duration(max(n-2, 0)) * 100 * time.Millisecond // two at once, then one each 100 ms
				if late := time.Since(begin) - want; late < 0 || late > 10*time.Millisecond {
					t.Errorf("task %d came after %v, want %v", n, time.Since(begin), want)
				}
			}
		}
		time.Sleep(time.Second) // lets the entry for the last refill pass
		n := r.raft.entryCount()
		time.Sleep(time.Minute)
		if more := r.raft.entryCount() - n; more != 0 {
			t.Errorf("%d entries although nothing waits", more)
		}
		r.checkNoIdleSlots()
	})
}

// When a running task stops counting against a limit, the next task is immediately assigned to any
// worker with a free slot.
func TestFreedLimitStartsNextTask(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		r.setQueueSettings("q", &fsmpb.QueueSettings{MaxRunning: new(uint32(1))})
		var all []*Stream
		for i := range 40 { // more than maxConsumersPerApply
			all = append(all, r.attach(hello(fmt.Sprint("w", i), "b", 4, "q")))
		}
		r.submit("q", 5)
		for done := range 5 {
			synctest.Wait()
			time.Sleep(5 * time.Millisecond)
			var running []*fsm.Task
			var at *Stream
			for _, s := range all {
				if b, err := s.takeDelivery(); err == nil && b != nil && len(b.Assignments) > 0 {
					running, at = append(running, b.Assignments...), s
				}
			}
			if len(running) != 1 {
				t.Fatalf("%d tasks run at once after %d are done, want 1", len(running), done)
			}
			r.checkNoIdleSlots()
			r.complete(at, running[0])
		}
	})
}

// A task that requires a label reaches the only worker with that label among many idle workers.
func TestLabelFindsItsWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		var all []*Stream
		for i := range 100 {
			h := hello(fmt.Sprint("w", i), "b", 1, "q")
			h.Labels = map[string]string{"host": fmt.Sprint("h", i)}
			all = append(all, r.attach(h))
		}
		begin := time.Now()
		for _, i := range []int{99, 0, 50} {
			cmd := submitTo("q", 1)
			cmd.GetSubmit().GetTasks()[0].Require = []*fsmpb.Label{{Key: "host", Value: fmt.Sprint("h", i)}}
			if _, _, err := r.e.Propose(t.Context(), cmd); err != nil {
				t.Fatal(err)
			}
			if b := r.next(all[i]); len(b.Assignments) != 1 {
				t.Errorf("worker %d got %d tasks", i, len(b.Assignments))
			}
		}
		if took := time.Since(begin); took > sessionCheckInterval/2 {
			t.Errorf("three tasks found their workers in %v", took)
		}
		synctest.Wait()
		r.checkNoIdleSlots()
	})
}
