package leader

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const commitLatency = time.Millisecond // latency of the fake Raft

// submitInLoops runs concurrent callers that each submit the given number of tasks sequentially.
// Each caller is slightly slower than the previous one.
func (r *rig) submitInLoops(callers, tasks int) {
	var wg sync.WaitGroup
	for i := range callers {
		wg.Go(func() {
			for range tasks {
				<-time.After(time.Duration(i) * commitLatency / 10)
				if _, _, err := r.e.Propose(r.t.Context(), submitTo("q", 1)); err != nil {
					r.t.Error(err)
				}
			}
		})
	}
	wg.Wait()
}

func TestReturningCallersShareEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		r.raft.latency = commitLatency
		r.submitInLoops(5, 50)
		if n, most := r.raft.entryCount(), 50+4*scoreToLinger; n > most { // without lingering, each round takes two entries
			t.Errorf("5 callers with 50 tasks each took %d entries, want at most %d", n, most)
		}
	})
}

// When one caller stops submitting, the other is delayed only once, and only briefly.
func TestMissingCallerIsAwaitedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		r.raft.latency = commitLatency
		r.submitInLoops(2, 2*scoreToLinger)
		for i, most := range []time.Duration{commitLatency + maxLinger, commitLatency, commitLatency} {
			before := time.Now()
			r.submit("q", 1)
			if took := time.Since(before); took > most {
				t.Errorf("submit %d after the other had left took %v, want at most %v", i, took, most)
			}
		}
	})
}

// Reports and submits share entries, even though the worker returns slightly before the submitter.
func TestTasksAndSubmitsShareEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		defer r.close()
		r.raft.latency = commitLatency
		s := r.attach(hello("w", "b", 4, "q"))
		done := make(chan struct{})
		go func() {
			defer close(done)
			for n := 0; n < 50; {
				if got := r.next(s).Assignments; len(got) > 0 {
					n += len(got)
					<-time.After(commitLatency / 10)
					r.complete(s, got...)
				}
			}
		}()
		for range 50 {
			r.submit("q", 1)
			<-time.After(commitLatency / 5)
		}
		<-done
		if n, most := r.raft.entryCount(), 50+4*scoreToLinger; n > most { // without lingering, each task takes two entries
			t.Errorf("50 tasks took %d entries, want at most %d", n, most)
		}
	})
}
