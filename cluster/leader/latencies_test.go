package leader

import (
	"fmt"
	"math"
	"testing"

	"github.com/taskraft/taskraft/fsm"
)

func TestHistogramBuckets(t *testing.T) {
	for _, ns := range []int64{-5, 0, 1, 900, 1_000, 1_000_000, 999_999_999, 1_000_000_000, 1_000_000_001, 1_189_207_115, 3_600e9, 1 << 62} {
		var h Histogram
		h.add(ns)
		for i, n := range h.Buckets {
			if n == 0 {
				continue
			}
			s := float64(max(ns, 0)) / 1e9
			above := math.Exp2(float64(i+FirstBucketExponent) / 4)
			below := math.Exp2(float64(i-1+FirstBucketExponent) / 4)
			if (s > above && i != NumBuckets-1) || (s <= below*(1-1e-12) && i != 0) {
				t.Errorf("%v s is in the bucket of %v to %v s", s, below, above)
			}
		}
		if h.Count != 1 {
			t.Errorf("counted %d", h.Count)
		}
	}
}

// TestLatenciesAreBounded records more queues and kinds than maxTrackedNames.
func TestLatenciesAreBounded(t *testing.T) {
	var l latencyRecorder
	const n = 3 * maxTrackedNames
	for i := range n {
		task := &fsm.Task{Options: &fsm.Options{Queue: fmt.Sprint("q", i), Kind: fmt.Sprint("k", i)}, State: fsm.Succeeded}
		l.recordEntry(&fsm.Applied{Events: []fsm.Event{{Kind: fsm.TaskFinished, Task: task}}}, 0)
	}
	if len(l.queues) != maxTrackedNames+1 {
		t.Errorf("%d queues are told apart, want %d and the rest", len(l.queues), maxTrackedNames)
	}
	kinds, ended := 0, uint64(0)
	for _, q := range l.queues {
		kinds += len(q.Ended)
		for _, states := range q.Ended {
			ended += states[fsm.Succeeded]
		}
	}
	if kinds > maxTrackedNames+2 || ended != n || l.queues[OverflowName].Total.Count != n-maxTrackedNames {
		t.Errorf("%d kinds, %d ended, %d in other queues; want at most %d, %d, %d", kinds, ended, l.queues[OverflowName].Total.Count, maxTrackedNames+2, n, n-maxTrackedNames)
	}
}

func TestSuspensionDoesNotCountAsQueueWait(t *testing.T) {
	parked := []fsm.EndedAttempt{{Cause: fsm.CauseParked, At: 20}}
	for name, tt := range map[string]struct {
		task    fsm.Task
		counted bool
	}{
		"first attempt":          {fsm.Task{EligibleAt: 10}, true},
		"resumed":                {fsm.Task{EligibleAt: 10, Ended: parked}, false},
		"retried after resuming": {fsm.Task{EligibleAt: 30, Ended: parked}, true},
	} {
		var l latencyRecorder
		tt.task.Options, tt.task.Attempt = &fsm.Options{Queue: "orders"}, &fsm.Attempt{StartedAt: 40}
		l.recordEntry(&fsm.Applied{Events: []fsm.Event{{Kind: fsm.TaskAssigned, Task: &tt.task}}}, 40)
		if counted := l.queueLatencies("orders").Wait.Count > 0; counted != tt.counted {
			t.Errorf("%s: counted as a wait: %v, want %v", name, counted, tt.counted)
		}
	}
}
