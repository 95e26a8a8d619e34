package leader

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func newPoll(worker string, seq uint64, wait time.Duration) Poll {
	return Poll{Hello: hello(worker, "b", 1, "q"), Seq: seq, Max: 1, Wait: wait}
}

// withHeld returns p with the tasks listed as held.
func withHeld(p Poll, tasks ...*fsm.Task) Poll {
	p.Held = sortedFences(tasks)
	return p
}

func (r *rig) poll(p Poll) PollResult {
	r.t.Helper()
	res, _, err := r.e.Poll(r.t.Context(), p)
	if err != nil {
		r.t.Fatalf("poll: %v", err)
	}
	return res
}

func (r *rig) completeUnary(worker string, t *fsm.Task) fsm.Outcome {
	r.t.Helper()
	res, _, err := r.e.Propose(r.t.Context(), &fsmpb.Command{Kind: &fsmpb.Command_Complete{Complete: &fsmpb.Complete{
		Worker: worker, Boot: "b", Items: []*fsmpb.Completion{{Task: t.ID, Fence: t.Fence}},
	}}})
	if err != nil {
		r.t.Fatal(err)
	}
	return res.Outcomes[0]
}

func TestPollReturnsTheSameTasksForTheSameSeq(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		r.submit("q", 3)
		first := r.poll(newPoll("w", 1, 0))
		if len(first.Tasks) != 1 || first.TTL != fsm.SessionTTL {
			t.Fatalf("got %+v", first)
		}
		again := r.poll(newPoll("w", 1, 0))
		if !slices.Equal(sortedFences(again.Tasks), sortedFences(first.Tasks)) {
			t.Errorf("the same seq got %v, then %v", sortedFences(first.Tasks), sortedFences(again.Tasks))
		}
		r.e.End(Leader{}) // another leader must return the same tasks
		r.begin(2)
		again = r.poll(newPoll("w", 1, 0))
		if !slices.Equal(sortedFences(again.Tasks), sortedFences(first.Tasks)) {
			t.Errorf("another leader gave %v", sortedFences(again.Tasks))
		}
		if o := r.completeUnary("w", first.Tasks[0]); o != fsm.Accepted {
			t.Errorf("complete: %v", o)
		}
		if old := r.poll(newPoll("w", 1, 0)); len(old.Tasks) != 0 {
			t.Errorf("what is over was given again: %+v", old.Tasks)
		}
		if next := r.poll(newPoll("w", 2, 0)); len(next.Tasks) != 1 || next.Tasks[0].ID == first.Tasks[0].ID {
			t.Errorf("the next seq got %+v", next.Tasks)
		}
		if old := r.poll(newPoll("w", 1, 0)); len(old.Tasks) != 0 {
			t.Errorf("an old seq got %+v", old.Tasks)
		}
	})
}

// If a process does not specify its slots, the leader infers them from its polls, whether it
// requests all slots each time or only the free ones.
func TestPollSlotsAreInferred(t *testing.T) {
	type ask struct{ slots, max, done int } // done is the number of tasks to complete before the poll
	for name, tt := range map[string]struct {
		asks []ask
		want []int // number of tasks in each response
		show int   // the session's slots at the end
	}{
		"one at a time":         {[]ask{{0, 1, 0}, {0, 1, 1}}, []int{1, 1}, 1},
		"all each time":         {[]ask{{0, 4, 0}, {0, 4, 1}, {0, 4, 0}}, []int{4, 1, 0}, 4},
		"the free ones":         {[]ask{{0, 4, 0}, {0, 1, 1}, {0, 2, 2}}, []int{4, 1, 2}, 4},
		"one more, again":       {[]ask{{0, 1, 0}, {0, 1, 0}, {0, 1, 0}}, []int{1, 0, 0}, 1},
		"it says how many":      {[]ask{{3, 1, 0}, {3, 1, 0}, {3, 1, 0}, {3, 1, 0}}, []int{1, 1, 1, 0}, 3},
		"it says that it has 2": {[]ask{{0, 4, 0}, {2, 1, 3}}, []int{4, 1}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t, nil)
				defer r.close()
				r.submit("q", 10)
				var held []*fsm.Task
				for i, a := range tt.asks {
					for range a.done {
						r.completeUnary("w", held[0])
						held = held[1:]
					}
					p := withHeld(newPoll("w", uint64(i+1), time.Millisecond), held...)
					p.Slots, p.Max = a.slots, a.max
					got := r.poll(p).Tasks
					if len(got) != tt.want[i] {
						t.Errorf("request %d got %d tasks, want %d", i+1, len(got), tt.want[i])
					}
					held = append(held, got...)
				}
				if s := r.state.machine.SessionOf("w"); s.Slots != tt.show || s.Held != len(held) {
					t.Errorf("shows %d of %d slots, want %d of %d", s.Held, s.Slots, len(held), tt.show)
				}
			})
		})
	}
}

// The held tasks of a process that requests only its free slots reveal its other slots, for example
// after a leader change.
func TestInferPollSlotsCountsHeldTasks(t *testing.T) {
	for name, tt := range map[string]struct {
		held, max, before int // before is the session's previous number of slots
		want              int
	}{
		"new":                     {0, 4, 0, 4},
		"runs more than it wants": {3, 1, 0, 4},
		"all of them each time":   {3, 4, 0, 4},
		"known before":            {2, 2, 4, 4},
		"very many":               {3, 5000, 0, fsm.MaxSlots},
	} {
		p := Poll{Boot: "b", Held: make([]uint64, tt.held), Max: tt.max}
		if got := inferPollSlots(&fsm.Session{Boot: "b", Slots: tt.before}, p); got != tt.want {
			t.Errorf("%s: %d slots, want %d", name, got, tt.want)
		}
		if got := inferPollSlots(&fsm.Session{Boot: "a", Slots: 900}, p); got == 900 {
			t.Errorf("%s: has the slots of the process before it", name)
		}
	}
}

func TestPollWaitsWithoutEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		before := time.Now()
		if res := r.poll(newPoll("w", 1, 20*time.Second)); len(res.Tasks) != 0 || res.NoMoreTasks {
			t.Errorf("got %+v", res)
		}
		if d := time.Since(before); d != 20*time.Second {
			t.Errorf("waited %v", d)
		}
		if n := r.raft.entryCount(); n != 2 { // the term's first entry and the OpenSession
			t.Errorf("%d entries", n)
		}
		go func() {
			time.Sleep(time.Second)
			r.e.Propose(t.Context(), submitTo("q", 1))
		}()
		before = time.Now()
		if res := r.poll(newPoll("w", 2, 20*time.Second)); len(res.Tasks) != 1 {
			t.Errorf("got %+v", res)
		}
		if d := time.Since(before); d != time.Second {
			t.Errorf("waited %v for a task that came after 1s", d)
		}
	})
}

func TestOneTaskWakesOnePoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		var mu sync.Mutex
		var got int
		var wg sync.WaitGroup
		for i := range 20 {
			wg.Go(func() {
				res, _, err := r.e.Poll(t.Context(), newPoll(string(rune('a'+i)), 1, time.Minute))
				if err != nil {
					t.Error(err)
				}
				mu.Lock()
				defer mu.Unlock()
				got += len(res.Tasks)
			})
		}
		synctest.Wait()
		n := r.raft.entryCount()
		r.submit("q", 1)
		synctest.Wait()
		if now := r.raft.entryCount(); now != n+2 {
			t.Errorf("%d entries for a submit and a poll", now-n)
		}
		r.submit("q", 19)
		wg.Wait()
		if got != 20 {
			t.Errorf("%d tasks were given out", got)
		}
	})
}

func TestNewerPollReplacesOlder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		old := make(chan error, 1)
		go func() {
			_, _, err := r.e.Poll(t.Context(), newPoll("w", 1, time.Minute))
			old <- err
		}()
		synctest.Wait()
		newer := make(chan PollResult, 1)
		go func() { newer <- r.poll(newPoll("w", 1, time.Minute)) }()
		if err := <-old; !errors.Is(err, ErrStreamReplaced) {
			t.Errorf("the older: %v", err)
		}
		r.submit("q", 1)
		if res := <-newer; len(res.Tasks) != 1 {
			t.Errorf("the newer: %+v", res)
		}
	})
}

// The response to the older poll is lost with its connection. The newer poll with the same Seq
// receives its tasks.
func TestRetriedPollGetsTasksOfInflightPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		r.poll(newPoll("w", 1, 0))
		r.submit("q", 1)
		r.raft.pause()
		go r.e.Poll(t.Context(), newPoll("w", 2, time.Minute))
		synctest.Wait()
		newer := make(chan PollResult, 1)
		go func() { newer <- r.poll(newPoll("w", 2, time.Minute)) }()
		synctest.Wait()
		r.raft.resume()
		if res := <-newer; len(res.Tasks) != 1 {
			t.Errorf("got %+v", res)
		}
	})
}

func TestCancelledPollLeavesTasksToOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		ctx, cancel := context.WithCancel(t.Context())
		gone := make(chan error, 1)
		go func() {
			_, _, err := r.e.Poll(ctx, newPoll("a", 1, time.Minute))
			gone <- err
		}()
		synctest.Wait()
		other := make(chan PollResult, 1)
		go func() { other <- r.poll(newPoll("b", 1, time.Minute)) }()
		synctest.Wait()
		// The poll is cancelled between being planned and being proposed.
		l := r.e.leadership.Load()
		l.mu.Lock()
		w := l.sessionsByWorker["a"].poll
		l.mu.Unlock()
		cancel()
		if err := <-gone; !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		r.submit("q", 1)
		if res := <-other; len(res.Tasks) != 1 {
			t.Errorf("got %+v", res)
		}
		if w.consumer.reserved != 0 || !w.consumer.removed {
			t.Errorf("left behind: %+v", w.consumer)
		}
	})
}

func TestPollReportsNoMoreTasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		if res := r.poll(newPoll("w", 1, time.Second)); res.NoMoreTasks {
			t.Error("before it has seen a task")
		}
		r.submit("q", 1)
		got := r.poll(newPoll("w", 2, 0))
		if res := r.poll(withHeld(newPoll("w", 3, time.Second), got.Tasks...)); res.NoMoreTasks {
			t.Error("while a task runs")
		}
		exits := make(chan PollResult, 1)
		go func() {
			p := withHeld(newPoll("w", 4, time.Minute), got.Tasks...)
			p.ExitWhenDone = true
			exits <- r.poll(p)
		}()
		synctest.Wait()
		before := time.Now()
		r.completeUnary("w", got.Tasks[0])
		if res := <-exits; !res.NoMoreTasks || time.Since(before) > 0 {
			t.Errorf("got %+v after %v", res, time.Since(before))
		}
		before = time.Now()
		if res := r.poll(newPoll("w", 5, time.Second)); !res.NoMoreTasks || time.Since(before) != time.Second {
			t.Errorf("without exit-when-done: got %+v after %v", res, time.Since(before))
		}
	})
}

// A poll that names a batch returns as soon as the batch has finished, regardless of other tasks in
// its queues.
func TestPollReturnsWhenBatchFinishes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		named := func(seq, batch uint64, wait time.Duration) Poll {
			p := newPoll("w", seq, wait)
			p.Batch = batch
			return p
		}
		if _, _, err := r.e.Poll(t.Context(), named(1, 7, time.Minute)); err == nil {
			t.Error("no error for a batch that is not there")
		} else if refused, ok := errors.AsType[*RejectedError](err); !ok || refused.Outcome != fsm.NoBatch {
			t.Error(err)
		}
		res, _, err := r.e.Propose(t.Context(), &fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{
			Tasks: []*fsmpb.TaskSpec{{Queue: "q"}}, Batch: &fsmpb.BatchSpec{Name: "b"},
		}}})
		if err != nil {
			t.Fatal(err)
		}
		got := r.poll(named(1, res.Batch, 0))
		if len(got.Tasks) != 1 || got.NoMoreTasks {
			t.Fatalf("got %+v", got)
		}
		if got := r.poll(withHeld(named(2, res.Batch, time.Second), got.Tasks...)); got.NoMoreTasks {
			t.Error("while its task runs")
		}
		told := make(chan PollResult, 1)
		go func() { told <- r.poll(withHeld(named(3, res.Batch, time.Minute), got.Tasks...)) }()
		synctest.Wait()
		before := time.Now()
		r.completeUnary("w", got.Tasks[0])
		if res := <-told; !res.NoMoreTasks || time.Since(before) > 0 {
			t.Errorf("got %+v after %v", res, time.Since(before))
		}
		r.submit("q", 1)
		if got := r.poll(named(4, res.Batch, time.Minute)); !got.NoMoreTasks || len(got.Tasks) != 0 {
			t.Errorf("after its end: %+v", got)
		}
	})
}

func TestPollsFailWhenLeadershipIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		ended := make(chan error, 1)
		go func() {
			_, _, err := r.e.Poll(t.Context(), newPoll("w", 1, time.Minute))
			ended <- err
		}()
		synctest.Wait()
		r.e.End(Leader{Name: "n2"})
		if nl, ok := errors.AsType[*NotLeaderError](<-ended); !ok || nl.Leader.Name != "n2" {
			t.Errorf("got %v", nl)
		}
	})
}
