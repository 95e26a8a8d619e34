package leader

import (
	"testing"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Results that the caller has not fetched use bounded memory. Beyond the limit, Next looks them up
// again.
func TestWatchBuffersBoundedResults(t *testing.T) {
	r := newRig(t, nil)
	defer r.close()
	w, err := r.e.Watch(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	large := make([]byte, maxWatchBytes/3)
	for id := range uint64(4) {
		w.tasks[id] = &taskWaiter{id: id, watch: w}
		w.markFinished(Ended{ID: id, Known: true, Task: &fsm.Task{ID: id, ResultFields: &fsm.ResultFields{Result: large}}})
		w.markFinished(Ended{ID: id, Known: true}) // no longer watched
	}
	kept := 0
	for _, e := range w.finished {
		if e.Task != nil {
			kept++
		}
	}
	if len(w.finished) != 4 || kept != 2 {
		t.Fatalf("%d ends, %d with their results, want 4 and 2", len(w.finished), kept)
	}
	got, _, err := w.Next(t.Context())
	if err != nil || len(got) != 4 || got[0].Task == nil || got[3].Task != nil { // the state has none of these tasks
		t.Fatalf("got %d ends, %v", len(got), err)
	}
}

// Adding an unfinished task needs no read round. Otherwise a caller that submits and waits would
// cause a round trip to the followers for each task.
func TestWatchAddConfirmsLeadershipOnlyToReport(t *testing.T) {
	r := newRig(t, nil)
	defer r.close()
	w, err := r.e.Watch(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	ids := r.submit("q", 2)
	rounds := func(id uint64) uint64 {
		t.Helper()
		before := r.e.counters.readRounds.Load()
		if err := w.Add(t.Context(), []uint64{id}); err != nil {
			t.Fatal(err)
		}
		return r.e.counters.readRounds.Load() - before
	}
	if n := rounds(ids[0]); n != 0 {
		t.Errorf("%d rounds for an unfinished task, want none", n)
	}
	if _, _, err := r.e.Propose(t.Context(), &fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: ids}}}); err != nil {
		t.Fatal(err)
	}
	if ended, _, err := w.Next(t.Context()); err != nil || len(ended) != 1 || ended[0].ID != ids[0] {
		t.Errorf("got %+v, %v, want task %d", ended, err, ids[0])
	}
	if finished, unknown := rounds(ids[1]), rounds(999); finished != 1 || unknown != 1 {
		t.Errorf("%d rounds for a finished task and %d for an unknown one, want one each", finished, unknown)
	}
}
