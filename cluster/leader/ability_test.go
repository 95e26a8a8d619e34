package leader

import (
	"errors"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// raiseFeatureLevel raises the state to the newest feature level.
func (r *rig) raiseFeatureLevel() {
	r.t.Helper()
	r.apply(&fsmpb.Command{Kind: &fsmpb.Command_SetMember{SetMember: &fsmpb.SetMember{Name: "n1", ServerId: "n1/1", Level: fsm.Level}}})
	r.apply(&fsmpb.Command{Kind: &fsmpb.Command_Finalize{Finalize: &fsmpb.Finalize{Level: fsm.Level}}})
}

// randomKinds returns a random list of kinds for a worker, which may be nil.
func randomKinds(rnd *rand.Rand) []string {
	return [][]string{nil, {""}, {"x"}, {"", "y"}}[rnd.IntN(4)]
}

func submitKind(queue, kind string, n int) *fsmpb.Command {
	c := submitTo(queue, n)
	for _, spec := range c.GetSubmit().GetTasks() {
		spec.Kind = kind
	}
	return c
}

// A worker with ExitWhenDone does not wait for tasks that it cannot run.
func TestExitWhenNothingRunnableIsLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		r.raiseFeatureLevel()
		r.apply(submitKind("q", "other", 3))
		h := hello("w", "b", 4, "q")
		h.Kinds, h.ExitWhenDone = []string{"mail"}, true
		s := r.attach(h)
		r.apply(submitKind("q", "mail", 1))
		got := r.next(s).Assignments
		if len(got) != 1 {
			t.Fatalf("got %d tasks, want 1", len(got))
		}
		r.complete(s, got...)
		for range 3 {
			if r.next(s).NoMoreTasks {
				return
			}
		}
		t.Error("the worker still waits")
	})
}

// A worker that runs only tasks without a kind does not hide other tasks from a worker that runs
// all kinds.
func TestEmptyKindIsNotAllKinds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		r.raiseFeatureLevel()
		plain := hello("plain", "b", 4, "q")
		plain.Kinds = []string{""}
		r.attach(plain)
		r.attach(hello("all", "b", 4, "q"))
		r.apply(submitKind("q", "mail", 1))
		synctest.Wait()
		if held := r.session("all").Held; held != 1 {
			t.Errorf("the worker that runs everything holds %d tasks, want 1", held)
		}
	})
}

func TestTasksGoToWorkersOfTheirKind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		r.raiseFeatureLevel()
		video, mail := hello("video", "b", 4, "q"), hello("mail", "b", 4, "q")
		video.Kinds, mail.Kinds = []string{"video"}, []string{"sum", "mail"}
		a, b := r.attach(video), r.attach(mail)
		began := time.Now()
		for range 3 {
			r.apply(submitKind("q", "video", 1))
			if got := r.next(a).Assignments; len(got) != 1 || got[0].Kind != "video" {
				t.Errorf("the video worker got %v", got)
			}
			r.apply(submitKind("q", "mail", 1))
			if got := r.next(b).Assignments; len(got) != 1 || got[0].Kind != "mail" {
				t.Errorf("the mail worker got %v", got)
			}
		}
		if d := time.Since(began); d != 0 {
			t.Errorf("it took %v", d)
		}
		r.apply(submitKind("q", "other", 100))
		synctest.Wait()
		r.checkNoIdleSlots()
		_, n := r.raft.entriesSince(0)
		time.Sleep(3 * time.Second)
		if entries, _ := r.raft.entriesSince(n); len(entries) != 0 {
			t.Errorf("%d entries for tasks that nobody runs", len(entries))
		}
	})
}

// When a worker that lists no kinds hands back a task that it cannot run, the state machine
// remembers the kind and assigns it to other workers.
func TestRejectedKindGoesToAnotherWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		r.raiseFeatureLevel()
		a := r.attach(hello("a", "b", 2, "q"))
		r.apply(submitKind("q", "video", 2))
		for _, x := range r.next(a).Assignments {
			back := &fsmpb.Handback{Task: x.ID, Fence: x.Fence, Reason: uint32(fsm.HandbackCannotRun)}
			if err := a.Report(t.Context(), nil, nil, []*fsmpb.Handback{back}); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		r.checkNoIdleSlots()
		b := r.attach(hello("b", "b", 2, "q"))
		if got := r.next(b).Assignments; len(got) != 2 {
			t.Errorf("the other worker got %v", got)
		}
		r.apply(submitKind("q", "mail", 1))
		for len(r.next(a).Assignments) == 0 { // skip the deliveries that only have outcomes
		}
	})
}

// A worker that attached before the level was raised must attach again, so that the state records
// its new capabilities.
func TestRaisedLevelMakesWorkersReattach(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		h := hello("w", "b", 1, "q")
		h.Compensates = true
		s, plain := r.attach(h), r.attach(hello("plain", "b", 1, "q"))
		if r.session("w").Compensates {
			t.Error("the log has a field of the next level")
		}
		r.raiseFeatureLevel()
		_, err := s.Next(t.Context())
		if _, retried := errors.AsType[*NotLeaderError](err); !retried {
			t.Errorf("the stream ended with %v, want an error after which workers attach again", err)
		}
		s = r.attach(h)
		if !r.session("w").Compensates {
			t.Error("attached again, and the session still lacks the capability")
		}
		r.apply(submitKind("q", "mail", 2))
		if len(r.next(s).Assignments) != 1 || len(r.next(plain).Assignments) != 1 {
			t.Error("want a task for the new stream, and one for the stream that was up to date")
		}
	})
}

func TestRaisedLevelRenewsWaitingPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		p := Poll{Hello: hello("w", "b", 1, "q"), Max: 1, Wait: time.Minute}
		p.Compensates = true
		go func() {
			for err := error(nil); err == nil; {
				p.Seq++
				_, _, err = r.e.Poll(t.Context(), p)
			}
		}()
		synctest.Wait()
		r.raiseFeatureLevel()
		time.Sleep(time.Second)
		if !r.session("w").Compensates {
			t.Error("the session still lacks the capability")
		}
	})
}

func TestStuckHandlersOccupySlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		r.raiseFeatureLevel()
		h := hello("w", "b", 2, "q")
		h.Stuck = []uint64{77}
		s := r.attach(h)
		r.submit("q", 3)
		if got := r.next(s).Assignments; len(got) != 1 {
			t.Errorf("with one slot stuck it got %v", got)
		}
		if err := s.Stuck(t.Context(), nil); err != nil {
			t.Fatal(err)
		}
		if got := r.next(s).Assignments; len(got) != 1 {
			t.Errorf("then it got %v", got)
		}
		r.checkNoIdleSlots()
	})
}

// A worker that serves several clusters uses each slot for one cluster at a time. The leader
// assigns no tasks to the withheld slots, although the state does not record them.
func TestWithheldSlotsGetNoTasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		h := hello("w", "b", 4, "q")
		h.Withheld = 3
		s := r.attach(h)
		r.submit("q", 5)
		first := r.next(s).Assignments
		if len(first) != 1 {
			t.Fatalf("got %d tasks for one slot", len(first))
		}
		s.Withhold(1)
		if got := r.next(s).Assignments; len(got) != 2 {
			t.Fatalf("got %d tasks for two more slots", len(got))
		}
		s.Withhold(2)
		r.complete(s, first...)
		synctest.Wait()
		if got := r.next(s); len(got.Assignments) != 0 || len(got.Outcomes) != 1 {
			t.Errorf("got %d tasks for a slot that was withheld before its handler ended", len(got.Assignments))
		}
		s.Withhold(9)
		s.Withhold(0)
		if got := r.next(s).Assignments; len(got) != 2 {
			t.Errorf("got %d tasks for all slots, want the 2 that are left", len(got))
		}
	})
}
