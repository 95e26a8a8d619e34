package e2e

import (
	"errors"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// heldTaskFixture is a dedicated queue with one task, and a worker that holds that task.
type heldTaskFixture struct {
	*testing.T
	cluster *localcluster.Cluster
	client  *client.Client
	queue   string
	worker  *pullWorker
	held    *taskraftv1.Assignment
}

func newHeldTaskFixture(t *testing.T, c *localcluster.Cluster, queue string, task client.Task) *heldTaskFixture {
	t.Helper()
	s := &heldTaskFixture{T: t, cluster: c, client: newClient(t, c.Addrs()), queue: queue, worker: newPullWorker(t, c, queue+"-w1", queue)}
	task.Queue, task.Kind = queue, "stand"
	_, err := s.client.Submit(withTimeout(t, time.Minute), task)
	must(t, err)
	s.held = s.worker.mustRequest()
	return s
}

// awaitTask polls the task until ready returns true.
func (s *heldTaskFixture) awaitTask(what string, ready func(*taskraftv1.Task, error) bool) {
	s.Helper()
	ctx := withTimeout(s.T, time.Minute)
	must(s.T, localcluster.Poll(ctx, 10*time.Millisecond, what, func() bool {
		return ready(s.client.Get(ctx, s.held.GetTask()))
	}))
}

// TestEveryCompletionOutcome provokes each outcome that a completion can have.
func TestEveryCompletionOutcome(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	tests := []struct {
		name     string
		task     client.Task
		scenario func(s *heldTaskFixture)
	}{
		{name: "accepted and duplicate", scenario: func(s *heldTaskFixture) {
			expectOutcome(s.T, "first", s.worker.complete(s.held, "a"), taskraftv1.Outcome_ACCEPTED)
			expectOutcome(s.T, "again", s.worker.complete(s.held, "a"), taskraftv1.Outcome_DUPLICATE)
		}},
		{name: "conflict", scenario: func(s *heldTaskFixture) {
			expectOutcome(s.T, "first", s.worker.complete(s.held, "a"), taskraftv1.Outcome_ACCEPTED)
			expectOutcome(s.T, "another result", s.worker.complete(s.held, "b"), taskraftv1.Outcome_CONFLICT)
			expectOutcome(s.T, "another verb", s.worker.fail(s.held, "no", false), taskraftv1.Outcome_CONFLICT)
		}},
		{name: "failure accepted and repeated", scenario: func(s *heldTaskFixture) {
			expectOutcome(s.T, "first", s.worker.fail(s.held, "no", true), taskraftv1.Outcome_ACCEPTED)
			expectOutcome(s.T, "again", s.worker.fail(s.held, "no", true), taskraftv1.Outcome_DUPLICATE)
			s.awaitTask("it is dead", func(t *taskraftv1.Task, err error) bool {
				return err == nil && t.GetState() == taskraftv1.TaskState_DEAD
			})
		}},
		{name: "timed out", task: client.Task{Timeout: time.Second, BackoffBase: time.Minute}, scenario: func(s *heldTaskFixture) {
			s.awaitTask("it is stopping", func(t *taskraftv1.Task, err error) bool {
				return err == nil && t.GetState() == taskraftv1.TaskState_STOPPING
			})
			expectOutcome(s.T, "late", s.worker.complete(s.held, "a"), taskraftv1.Outcome_STALE_TIMED_OUT)
			s.awaitTask("it waits for its next attempt", func(t *taskraftv1.Task, err error) bool {
				return err == nil && t.GetState() == taskraftv1.TaskState_SCHEDULED
			})
		}},
		{name: "reassigned, then finished by another", task: client.Task{Timeout: 3 * time.Second, BackoffBase: time.Millisecond}, scenario: func(s *heldTaskFixture) {
			other := newPullWorker(s.T, s.cluster, s.queue+"-w2", s.queue)
			again := other.mustRequest()
			expectOutcome(s.T, "another attempt runs", s.worker.complete(s.held, "a"), taskraftv1.Outcome_STALE_REASSIGNED)
			expectOutcome(s.T, "a stranger's fence", other.complete(s.held, "a"), taskraftv1.Outcome_UNKNOWN_TASK)
			expectOutcome(s.T, "the other completes", other.complete(again, "b"), taskraftv1.Outcome_ACCEPTED)
			expectOutcome(s.T, "it is finished", s.worker.complete(s.held, "a"), taskraftv1.Outcome_ALREADY_TERMINAL)
		}},
		{name: "cancelled", scenario: func(s *heldTaskFixture) {
			outcome, _, err := s.client.Cancel(withTimeout(s.T, time.Minute), s.held.GetTask(), "changed my mind")
			must(s.T, err)
			expectOutcome(s.T, "cancel", outcome, taskraftv1.Outcome_ACCEPTED)
			expectOutcome(s.T, "complete", s.worker.complete(s.held, "a"), taskraftv1.Outcome_TASK_CANCELLED)
			task, err := s.client.Get(withTimeout(s.T, time.Minute), s.held.GetTask())
			must(s.T, err)
			if task.GetState() != taskraftv1.TaskState_CANCELLED {
				s.Error(invariant.Violation("S14", "the cancelled task is %v", task.GetState()))
			}
		}},
		{name: "forgotten", task: client.Task{Retain: time.Second}, scenario: func(s *heldTaskFixture) {
			expectOutcome(s.T, "first", s.worker.complete(s.held, "a"), taskraftv1.Outcome_ACCEPTED)
			s.awaitTask("retention has removed its record", func(_ *taskraftv1.Task, err error) bool {
				rejection, ok := errors.AsType[*client.Error](err)
				return ok && rejection.Reason == reason.Forgotten
			})
			expectOutcome(s.T, "again", s.worker.complete(s.held, "a"), taskraftv1.Outcome_FORGOTTEN)
		}},
		{name: "unknown task", scenario: func(s *heldTaskFixture) {
			unknownTask := &taskraftv1.Assignment{Task: 1 << 40, Fence: s.held.GetFence()}
			expectOutcome(s.T, "a task that never was", s.worker.complete(unknownTask, "a"), taskraftv1.Outcome_UNKNOWN_TASK)
			expectOutcome(s.T, "its own task still", s.worker.complete(s.held, "a"), taskraftv1.Outcome_ACCEPTED)
		}},
	}
	for i, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			tt.scenario(newHeldTaskFixture(t, c, string(rune('a'+i))+"-stand", tt.task))
		})
	}
}
