package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const lateTaskTimeout = 3 * time.Second // lateTaskTimeout is the timeout of every task in a lateWorkerScenario.

// lateWorkerScenario has five tasks and two pulling workers. Worker w01 exceeds the timeout of task
// 3.
type lateWorkerScenario struct {
	t              *testing.T
	client         *client.Client
	w01, w02       *pullWorker
	ids            []uint64
	lateAssignment *taskraftv1.Assignment // w01's assignment of task 3
}

// newLateWorkerScenario runs the scenario up to the point where w01 holds task 3 and w02 has
// completed the other four.
func newLateWorkerScenario(t *testing.T, c *localcluster.Cluster, queue string, backoff time.Duration) *lateWorkerScenario {
	t.Helper()
	s := &lateWorkerScenario{t: t, client: newClient(t, c.Addrs()), w01: newPullWorker(t, c, queue+"-w01", queue), w02: newPullWorker(t, c, queue+"-w02", queue)}
	for n := 1; n <= 5; n++ {
		receipt, err := s.client.Submit(withTimeout(t, time.Minute), client.Task{
			Queue: queue, Kind: "lesson", Payload: fmt.Appendf(nil, "%d", n), Timeout: lateTaskTimeout, BackoffBase: backoff, BackoffMax: backoff,
		})
		must(t, err)
		s.ids = append(s.ids, receipt.ID)
	}
	for n := 1; n <= 5; n++ {
		w := s.w02
		if n == 3 {
			w = s.w01
		}
		a := w.mustRequest()
		if a.GetTask() != s.ids[n-1] || string(a.GetPayload()) != fmt.Sprint(n) {
			t.Fatal(invariant.Violation("S9", "%s got task %d %q, want task %d: the order of submits", w.id, a.GetTask(), a.GetPayload(), s.ids[n-1]))
		}
		if n == 3 {
			s.lateAssignment = a
			continue
		}
		expectOutcome(t, fmt.Sprintf("%s completes task %d", w.id, n), w.complete(a, "ok"), taskraftv1.Outcome_ACCEPTED)
	}
	return s
}

// checkFinalState checks that task 3 has w02's result, that w01's result is stored as superseded,
// and that neither worker gets another task.
func (s *lateWorkerScenario) checkFinalState() {
	s.t.Helper()
	task, err := s.client.Wait(withTimeout(s.t, time.Minute), s.ids[2])
	must(s.t, err)
	if task.GetState() != taskraftv1.TaskState_SUCCEEDED || string(task.GetResult()) != "in time" {
		s.t.Error(invariant.Violation("S5", "task 3 is %v with %q, want SUCCEEDED with w02's result", task.GetState(), task.GetResult()))
	}
	if task.GetFailures() != 1 || len(task.GetEnded()) == 0 || task.GetEnded()[0].GetCause() != "timed_out" {
		s.t.Errorf("task 3 has %d failures and attempts %v, want one that timed out", task.GetFailures(), task.GetEnded())
	}
	if len(task.GetSuperseded()) == 0 || string(task.GetSuperseded()[0].GetResult()) != "too late" {
		s.t.Errorf("superseded results %v, want w01's", task.GetSuperseded())
	}
	for _, w := range []*pullWorker{s.w01, s.w02} {
		if a := w.request(); a != nil {
			s.t.Errorf("%s got task %d after the last", w.id, a.GetTask())
		}
	}
}

// TestLateCompletionOutcomes checks the three outcomes of a completion that arrives after the
// attempt's timeout.
func TestLateCompletionOutcomes(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	t.Run("waiting to be assigned again", func(t *testing.T) {
		t.Parallel()
		s := newLateWorkerScenario(t, c, "waiting", 3*time.Second)
		s.awaitTimeout(taskraftv1.TaskState_STOPPING)
		expectOutcome(t, "w01 is late, nobody else has it", s.w01.complete(s.lateAssignment, "too late"), taskraftv1.Outcome_STALE_TIMED_OUT)
		secondAttempt := s.w02.mustRequest()
		expectOutcome(t, "w02 completes task 3", s.w02.complete(secondAttempt, "in time"), taskraftv1.Outcome_ACCEPTED)
		s.checkFinalState()
	})
	t.Run("another attempt runs", func(t *testing.T) {
		t.Parallel()
		s := newLateWorkerScenario(t, c, "reassigned", 100*time.Millisecond)
		secondAttempt := s.w02.mustRequest() // returns after the grace period in which w01 could confirm that it has stopped
		expectOutcome(t, "w01 is late, w02 works on it", s.w01.complete(s.lateAssignment, "too late"), taskraftv1.Outcome_STALE_REASSIGNED)
		expectOutcome(t, "w02 completes task 3", s.w02.complete(secondAttempt, "in time"), taskraftv1.Outcome_ACCEPTED)
		s.checkFinalState()
	})
	t.Run("someone else finished it", func(t *testing.T) {
		t.Parallel()
		s := newLateWorkerScenario(t, c, "finished", 100*time.Millisecond)
		secondAttempt := s.w02.mustRequest()
		if secondAttempt.GetTask() != s.lateAssignment.GetTask() || secondAttempt.GetFence() <= s.lateAssignment.GetFence() || secondAttempt.GetAttempt() != 2 {
			t.Errorf("w02 got %v, want attempt 2 of task %d above fence %d", secondAttempt, s.lateAssignment.GetTask(), s.lateAssignment.GetFence())
		}
		expectOutcome(t, "w02 completes task 3", s.w02.complete(secondAttempt, "in time"), taskraftv1.Outcome_ACCEPTED)
		expectOutcome(t, "w01 is late, w02 has finished", s.w01.complete(s.lateAssignment, "too late"), taskraftv1.Outcome_ALREADY_TERMINAL)
		s.checkFinalState()
	})
}

// awaitTimeout waits until the timeout has moved task 3 from RUNNING to the state want.
func (s *lateWorkerScenario) awaitTimeout(want taskraftv1.TaskState) {
	s.t.Helper()
	ctx := withTimeout(s.t, time.Minute)
	must(s.t, localcluster.Poll(ctx, 10*time.Millisecond, "task 3 has timed out", func() bool {
		task, err := s.client.Get(ctx, s.ids[2])
		must(s.t, err)
		return task.GetState() == want
	}))
}

// TestExitWhenDone checks that workers with --exit-when-done exit with status 0 once their queue is
// empty.
func TestExitWhenDone(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	cl := newClient(t, c.Addrs())
	ctx := withTimeout(t, 2*time.Minute)
	var ids []uint64
	for range 20 {
		receipt, err := cl.Submit(ctx, commandTask(t, "errands", "", "sh", "-c", "sleep 0.2; echo done"))
		must(t, err)
		ids = append(ids, receipt.ID)
	}
	first := startWorker(t, c, "w01", c.Addrs(), "--queue", "errands", "--slots", "2", "--exit-when-done")
	second := startWorker(t, c, "w02", c.Addrs(), "--queue", "errands", "--slots", "2", "--exit-when-done")
	must(t, first.Wait(ctx))
	must(t, second.Wait(ctx))
	for _, id := range ids {
		task, err := cl.Get(ctx, id)
		must(t, err)
		if got, err := commandStdout(task); err != nil || got != "done\n" {
			t.Errorf("after the workers ended, task %d printed %q (%v)", id, got, err)
		}
	}
}
