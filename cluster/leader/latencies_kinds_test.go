package leader

import (
	"fmt"
	"testing"
	"time"

	"github.com/taskraft/taskraft/fsm"
)

// failureEvent returns the event of an attempt that failed after a second.
func failureEvent(queue, kind string) fsm.Event {
	return fsm.Event{Kind: fsm.TaskScheduled, Fence: 1, Session: 1, Task: &fsm.Task{
		Options: &fsm.Options{Queue: queue, Kind: kind}, ResultFields: new(fsm.ResultFields),
		Ended: []fsm.EndedAttempt{{Cause: fsm.CauseFailed, Verb: fsm.VerbFail, At: int64(time.Second)}},
	}}
}

func TestKindLatenciesAreBoundedAndExpire(t *testing.T) {
	var l latencyRecorder
	fail := func(kind string, at time.Duration) {
		l.recordEntry(&fsm.Applied{Stamp: int64(at), Events: []fsm.Event{failureEvent("q", kind)}}, int64(at))
	}
	const extra = 50
	for i := range MaxKindLatencies + extra {
		fail(fmt.Sprint("k", i), 0)
	}
	kinds := l.queues["q"].Kinds
	if other := kinds[OverflowName]; len(kinds) != MaxKindLatencies+1 || other.Failures != extra || other.Run.Sum != extra {
		t.Fatalf("%d kinds, and %d failures in %v s of other kinds", len(kinds), other.Failures, other.Run.Sum)
	}
	fail("k0", 30*time.Minute)
	fail("new", 61*time.Minute)
	if len(kinds) != 3 || kinds["k0"].Failures != 2 || kinds["new"].Failures != 1 || kinds[OverflowName].Failures != extra {
		t.Errorf("%d kinds are left after an hour, want k0, new and an unchanged %s", len(kinds), OverflowName)
	}
}

// BenchmarkLatencies measures what the leader spends on the metrics of a task's start and end. The
// tasks cycle through the kinds.
func BenchmarkLatencies(b *testing.B) {
	const tasks = 500
	for _, kinds := range []int{1, 100} {
		b.Run(fmt.Sprint("kinds=", kinds), func(b *testing.B) {
			options := make([]*fsm.Options, kinds)
			for i := range options {
				options[i] = &fsm.Options{Queue: "q", Kind: fmt.Sprint("kind-", i)}
			}
			applied := new(fsm.Applied)
			for i := range tasks {
				ended := []fsm.EndedAttempt{{Cause: fsm.CauseCompleted, Verb: fsm.VerbComplete, At: int64(i) * 1000}}
				applied.Events = append(applied.Events,
					fsm.Event{Kind: fsm.TaskAssigned, Fence: 1, Task: &fsm.Task{Options: options[i%kinds], Attempt: &fsm.Attempt{StartedAt: int64(i) * 1000}}},
					fsm.Event{Kind: fsm.TaskFinished, Fence: 1, Task: &fsm.Task{Options: options[i%kinds], State: fsm.Succeeded, Ended: ended}})
			}
			var l latencyRecorder
			for b.Loop() {
				l.recordEntry(applied, 0)
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*tasks), "ns/task")
		})
	}
}
