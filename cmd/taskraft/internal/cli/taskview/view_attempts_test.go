package taskview

import (
	"testing"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestRejectedAssignmentsDoNotCountAsAttempts(t *testing.T) {
	waiting := newRejectedTask(1, taskraftv1.TaskState_READY, "a", "w1", "w2")
	waiting.Attempts = 152
	dead := newRejectedTask(2, taskraftv1.TaskState_DEAD, "a", "w1", "w2")
	dead.Ended[1].Cause, dead.Failures = "failed", 1
	for task, want := range map[*taskraftv1.Task]string{
		waiting: "0/1", dead: "1/1", newRejectedTask(3, taskraftv1.TaskState_RUNNING, "a", "w1"): "1/1",
	} {
		if got := attemptsCell(task); got != want {
			t.Errorf("a task that is %s: got %s, want %s", task.GetState(), got, want)
		}
	}
	if got, want := describeAttempts(waiting), "0 of 1, 0 failed, 0 crashed, 152 assignments"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
