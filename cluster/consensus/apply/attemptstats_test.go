package apply

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
)

// taskWithAttempt returns a task with one past attempt, which ran for took and ended with cause.
func taskWithAttempt(o *fsm.Options, state fsm.State, took time.Duration, cause fsm.Cause) *fsm.Task {
	return &fsm.Task{Options: o, State: state, ResultFields: new(fsm.ResultFields), Ended: []fsm.EndedAttempt{{Cause: cause, Verb: fsm.VerbFail, StartedAt: 1000, At: 1000 + int64(took)}}}
}

func (c *attemptCounter) countEvents(events []fsm.Event) { c.count(leader.AppendSamples(nil, events)) }

func TestAttemptStats(t *testing.T) {
	mail := &fsm.Options{Queue: "mail", Kind: "send"}
	bill := &fsm.Options{Queue: "bill", Kind: "send"}
	lost := &fsm.Task{Options: bill, State: fsm.Ready, Attempt: &fsm.Attempt{Redeemable: true}, Ended: []fsm.EndedAttempt{{Cause: fsm.CauseExpired, At: fsm.Hour}}}
	restarted := &fsm.Task{Options: mail, Attempt: &fsm.Attempt{StartedAt: fsm.Hour + 3*fsm.Millisecond}, Ended: lost.Ended}
	var e attemptCounter
	e.countEvents([]fsm.Event{
		{Kind: fsm.TaskFinished, Fence: 1, Task: taskWithAttempt(mail, fsm.Succeeded, 300*time.Microsecond, fsm.CauseCompleted)},
		{Kind: fsm.TaskFinished, Fence: 2, Task: taskWithAttempt(mail, fsm.Dead, 5*time.Millisecond, fsm.CauseFailed)},
		{Kind: fsm.TaskFinished, Task: taskWithAttempt(bill, fsm.Cancelled, time.Hour, fsm.CauseFailed)}, // its attempt had ended earlier
		{Kind: fsm.TaskScheduled, Fence: 3, Task: taskWithAttempt(bill, fsm.Scheduled, 30*24*time.Hour, fsm.CauseTimedOut)},
		{Kind: fsm.TaskReady, Fence: 4, Session: 1, Task: lost}, // its worker may still resume it
		{Kind: fsm.TaskAssigned, Fence: 6, Task: restarted},
		{Kind: fsm.TaskScheduled, Fence: 5, Task: taskWithAttempt(mail, fsm.Scheduled, 5*time.Millisecond, fsm.CauseParked)},
		{Kind: fsm.TaskSubmitted, Task: &fsm.Task{Options: bill, State: fsm.Ready}},
	})
	want := []AttemptStats{{Queue: "mail", Kind: "send", Succeeded: 1, Dead: 1}, {Queue: "bill", Kind: "send", Cancelled: 1}}
	want[0].Runs[0] = 1
	want[0].Runs[3] = 2
	want[1].Runs[RunBuckets-1] = 1
	want[0].Waits[2] = 1 // the run time of the lost attempt is no wait
	want[0].Failures = []Failure{{At: 1000 + 5*fsm.Millisecond, Count: 1}}
	want[1].Failures = []Failure{{At: 1000 + 30*24*fsm.Hour, Count: 1}}
	whole := cmp.AllowUnexported(AttemptStats{})
	if diff := cmp.Diff(want, e.take(), whole); diff != "" {
		t.Error(diff)
	}
	if again := e.take(); len(again) > 0 {
		t.Errorf("taken twice: %+v", again)
	}

	var events []fsm.Event
	for i := range 2 * maxStatsKeys {
		o := &fsm.Options{Queue: fmt.Sprint("q", i)}
		events = append(events, fsm.Event{Kind: fsm.TaskFinished, Task: &fsm.Task{Options: o, State: fsm.Succeeded}})
	}
	e.countEvents(events)
	list := e.take()
	rest := AttemptStats{Succeeded: maxStatsKeys}
	if diff := cmp.Diff(rest, list[len(list)-1], whole, cmpopts.EquateEmpty()); len(list) != maxStatsKeys+1 || diff != "" {
		t.Errorf("%d pairs, the last one:\n%s", len(list), diff)
	}
}

// BenchmarkAttemptStats counts the 100,000 tasks of a busy second in each iteration. The tasks
// cycle through a thousand queues, which is the worst order.
func BenchmarkAttemptStats(b *testing.B) {
	const entries, tasks, queues = 200, 500, 1000
	events := make([]fsm.Event, queues)
	for i := range events {
		o := &fsm.Options{Queue: fmt.Sprint("queue-", i), Kind: fmt.Sprint("kind-", i%20)}
		events[i] = fsm.Event{Kind: fsm.TaskFinished, Fence: 1, Task: taskWithAttempt(o, fsm.Succeeded, time.Duration(i)*time.Millisecond, fsm.CauseCompleted)}
	}
	var e attemptCounter
	var samples []leader.Sample
	before := cpuTime()
	for b.Loop() {
		for i := range entries {
			samples = leader.AppendSamples(samples[:0], events[i%2*tasks:][:tasks])
			e.count(samples)
		}
		e.take()
	}
	b.ReportMetric(100*float64(cpuTime()-before)/float64(b.N)/1e9, "%core")
}

// cpuTime returns the CPU time that the process has used, in nanoseconds.
func cpuTime() int64 {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return u.Utime.Nano() + u.Stime.Nano()
}
