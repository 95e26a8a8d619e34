package leader

import (
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"

	"github.com/taskraft/taskraft/fsm"
)

// Config.TraceEvents receives the events of traced tasks in order, and no other events. A blocked
// callback delays nothing else.
func TestTraceEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var heard []fsm.EventKind
		gate := make(chan struct{})
		r := newRig(t, &Config{TraceEvents: func(s TraceEvent) {
			<-gate
			if s.Task.ID == 2 {
				heard = append(heard, s.Kind)
			}
		}})
		traced := submitTo("q", 2)
		traced.GetSubmit().Tasks[1].Traceparent = []byte("trace")
		r.apply(traced)
		s := r.attach(hello("w", "b", 2, "q"))
		r.complete(s, r.next(s).Assignments...)
		for range maxQueuedTraceEvents { // overflows the queue while the callback is blocked
			many := submitTo("p", 1)
			many.GetSubmit().Tasks[0].Traceparent = []byte("trace")
			r.apply(many)
		}
		synctest.Wait()
		if lost := r.e.counters.droppedTraceEvents.Load(); lost == 0 || lost > maxQueuedTraceEvents {
			t.Errorf("%d events were lost", lost)
		}
		close(gate)
		r.close()
		if diff := cmp.Diff([]fsm.EventKind{fsm.TaskSubmitted, fsm.TaskAssigned, fsm.TaskFinished}, heard); diff != "" {
			t.Errorf("events (-want +got):\n%s", diff)
		}
	})
}
