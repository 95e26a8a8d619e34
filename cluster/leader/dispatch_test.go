package leader

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func TestSubmitToAnIdleWorkerCostsOneEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		s := r.attach(hello("w", "b", 4, "q"))
		_, n := r.raft.entriesSince(0)
		ids := r.submit("q", 3)
		synctest.Wait()
		entries, _ := r.raft.entriesSince(n)
		if len(entries) != 1 || !slices.Equal(commandKinds(entries[0]), []string{"submit", "assign"}) {
			t.Fatalf("got %d entries, the first %v", len(entries), commandKinds(entries[0]))
		}
		b := r.next(s)
		var got []uint64
		for _, x := range b.Assignments {
			got = append(got, x.ID)
		}
		if diff := cmp.Diff(ids, got); diff != "" {
			t.Error(diff)
		}
	})
}

func TestCompletionAndTheNextTaskCostOneEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		s := r.attach(hello("w", "b", 2, "q"))
		r.submit("q", 10)
		held := r.next(s).Assignments
		if len(held) != 2 {
			t.Fatalf("got %d tasks for 2 slots", len(held))
		}
		for range 4 {
			synctest.Wait()
			_, n := r.raft.entriesSince(0)
			r.complete(s, held...)
			synctest.Wait()
			entries, _ := r.raft.entriesSince(n)
			if len(entries) != 1 || !slices.Equal(commandKinds(entries[0]), []string{"complete", "assign"}) {
				t.Fatalf("got %d entries, the first %v", len(entries), commandKinds(entries[0]))
			}
			b := r.next(s) // outcomes and new tasks travel together
			if len(b.Outcomes) != 2 || len(b.Assignments) != 2 {
				t.Fatalf("got %d outcomes and %d tasks", len(b.Outcomes), len(b.Assignments))
			}
			held = b.Assignments
		}
	})
}

func TestTasksSpreadEvenlyInRoundRobin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		var streams []*Stream
		for i := range 4 {
			streams = append(streams, r.attach(hello(fmt.Sprint("w", i), "b", 4, "q")))
		}
		r.submit("q", 8)
		for i, s := range streams {
			if n := len(r.next(s).Assignments); n != 2 {
				t.Errorf("worker %d got %d of 8 tasks, want 2", i, n)
			}
		}
		for range 4 {
			r.submit("q", 1)
		}
		for i, s := range streams {
			if n := len(r.next(s).Assignments); n != 1 {
				t.Errorf("worker %d got %d of 4 single tasks, want 1", i, n)
			}
		}
	})
}

func TestPausedQueueCausesNoEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		s := r.attach(hello("w", "b", 4, "q", "other"))
		r.setPaused("q", true)
		r.submit("q", 3)
		synctest.Wait()
		_, n := r.raft.entriesSince(0)
		r.submit("other", 1)
		time.Sleep(3 * time.Second)
		if entries, _ := r.raft.entriesSince(n); len(entries) != 1 {
			t.Errorf("%d entries beside a paused queue", len(entries))
		}
		if got := len(r.next(s).Assignments); got != 1 {
			t.Errorf("got %d tasks", got)
		}
		r.setPaused("q", false)
		if got := len(r.next(s).Assignments); got != 3 {
			t.Errorf("after resuming: got %d tasks", got)
		}
	})
}

func (r *rig) setPaused(queue string, on bool) {
	r.t.Helper()
	r.apply(&fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: queue, Paused: &on}}})
}

func TestDelayedTaskIsTickedAndAssigned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		h := hello("w", "b", 1, "q")
		h.TTL = time.Hour
		s := r.attach(h)
		c := submitTo("q", 1)
		c.GetSubmit().Tasks[0].Delay = int64(time.Minute)
		began := time.Now()
		if _, _, err := r.e.Propose(t.Context(), c); err != nil {
			t.Fatal(err)
		}
		_, n := r.raft.entriesSince(0)
		b, err := s.Next(t.Context())
		if err != nil || len(b.Assignments) != 1 {
			t.Fatalf("got %v, %v", b, err)
		}
		if d := time.Since(began); d < time.Minute || d > time.Minute+10*time.Millisecond {
			t.Errorf("assigned after %v", d)
		}
		if entries, _ := r.raft.entriesSince(n); len(entries) > 2 {
			t.Errorf("%d entries for one tick and one assignment", len(entries))
		}
	})
}

// A task that has crashed two workers runs alone. It goes to an idle worker if there is one, and
// otherwise a worker clears its slots for it. The leader proposes no entries while nothing can be
// assigned.
func TestSoloTaskRunsAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		r.submit("q", 1)
		for i := range fsm.SoloAfterCrashes {
			s := r.attach(hello("bad", fmt.Sprint("boot", i), 1, "q"))
			if len(r.next(s).Assignments) != 1 {
				t.Fatal("no task")
			}
			s.Close()
			time.Sleep(11 * time.Second)
		}
		busy := r.attach(hello("busy", "b", 2, "other", "q"))
		if got := r.next(busy).Assignments; len(got) != 1 || !got[0].Solo {
			t.Fatalf("got %v", got)
		}
		r.submit("q", 2)
		r.submit("other", 1)
		time.Sleep(time.Second)
		r.state.mu.RLock()
		running := slices.Collect(r.state.machine.HeldTasks(busy.session.id))
		r.state.mu.RUnlock()
		if len(running) != 1 {
			t.Errorf("%d tasks run beside one that must be alone", len(running))
		}
		_, n := r.raft.entriesSince(0)
		time.Sleep(5 * time.Second)
		if entries, _ := r.raft.entriesSince(n); len(entries) != 0 {
			t.Errorf("%d entries while nothing can be assigned", len(entries))
		}
		r.complete(busy, running...)
		synctest.Wait()
		r.checkNoIdleSlots()
	})
}

// A session that is clearing its slots for a solo task resumes its other queues once that task is
// gone, even if those queues do not change (L6).
func TestClearingEndsWhenSoloTaskIsGone(t *testing.T) {
	gone := map[string]func(*rig, uint64){
		"cancelled": func(r *rig, id uint64) {
			r.apply(&fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: []uint64{id}}}})
		},
		"paused": func(r *rig, _ uint64) { r.setPaused("b", true) },
		"taken":  func(r *rig, _ uint64) { r.attach(hello("idle", "b", 1, "b")) },
	}
	for name, act := range gone {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t, nil)
				defer r.close()
				id := r.submit("b", 1)[0]
				for i := range fsm.SoloAfterCrashes {
					bad := r.attach(hello("bad", fmt.Sprint("boot", i), 1, "b"))
					r.next(bad)
					bad.Close()
					time.Sleep(11 * time.Second)
				}
				r.submit("a", 1)
				busy := r.attach(hello("busy", "b", 2, "a"))
				if len(r.next(busy).Assignments) != 1 {
					t.Fatal("no task")
				}
				r.attach(hello("busy", "b", 2, "a", "b")) // the session holds a task, so it starts clearing
				synctest.Wait()
				r.submit("a", 1)
				synctest.Wait()
				if rec := r.session("busy"); !rec.Clearing || rec.Held != 1 {
					t.Fatalf("clearing %v, holds %d", rec.Clearing, rec.Held)
				}
				act(r, id)
				synctest.Wait()
				if rec := r.session("busy"); rec.Held != 2 {
					t.Errorf("holds %d of 2 with a task waiting", rec.Held)
				}
				r.checkNoIdleSlots()
			})
		})
	}
}

// apply proposes a command, and fails the test on an error.
func (r *rig) apply(c *fsmpb.Command) {
	r.t.Helper()
	if _, _, err := r.e.Propose(r.t.Context(), c); err != nil {
		r.t.Fatal(err)
	}
}
