package fsm

import (
	"slices"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// TestRetryAfterResultsWereReleased checks that a batch holds its results again only if the retry
// reopens a finished batch.
func TestRetryAfterResultsWereReleased(t *testing.T) {
	for name, c := range map[string]struct {
		killed []uint64
		holds  bool
	}{
		"unfinished batch": {[]uint64{1}, false},
		"finished batch":   {[]uint64{1, 2}, true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newTestMachine(t)
			w.raiseLevel()
			batch := w.do(submitBatchCmd(&fsmpb.BatchSpec{KeepResults: Hour}, &fsmpb.TaskSpec{Queue: "q"}, &fsmpb.TaskSpec{Queue: "q"})).Batch
			w.do(killCmd("killed", c.killed...))
			if !w.m.Batch(batch).HoldsResults {
				t.Fatal("the batch does not hold its results before the release")
			}
			release := forgetCmd()
			release.GetForgetRequests().BatchResults = []uint64{batch}
			w.do(release)
			w.do(retryCmd(1))
			if state := w.task(1).State; state != Ready {
				t.Fatalf("the retried task is %v, want Ready", state)
			}
			if got := w.m.Batch(batch).HoldsResults; got != c.holds {
				t.Errorf("holds its results after the retry: %t, want %t", got, c.holds)
			}
			checkMachine(t, w.m)
		})
	}
}

func TestAnOpenBatchDoesNotBlockEviction(t *testing.T) {
	w := newWorkflowTest(t)
	open := w.do(openBatchCmd(new(fsmpb.BatchSpec))).Batch
	for range MaxBatches/1000 + 1 {
		for _, r := range w.apply(slices.Repeat([]*fsmpb.Command{submitBatchCmd(new(fsmpb.BatchSpec))}, 1000)...).Results {
			if r.Outcome != Accepted {
				t.Fatal(r.Outcome)
			}
		}
	}
	if w.m.Batch(open) == nil || w.m.Batch(open+1) != nil {
		t.Error("the oldest finished batch was not the one that made room")
	}
}
