package timeouts

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/internal/input/tasklimit"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestAdviceNamesTheCommand(t *testing.T) {
	const dead, retrying, running = taskraftv1.TaskState_DEAD, taskraftv1.TaskState_SCHEDULED, taskraftv1.TaskState_RUNNING
	const grace = "taskraft queue set imports --stop-grace 1h"
	stopped := &taskraftv1.EndedAttempt{Cause: "timed_out"}
	hung := &taskraftv1.EndedAttempt{Cause: "timed_out", Error: "the handler did not stop"}
	failed := &taskraftv1.EndedAttempt{Cause: "failed", Error: "no"}
	type attempts = []*taskraftv1.EndedAttempt
	for _, tt := range []struct {
		name                     string
		state                    taskraftv1.TaskState
		reason                   string
		timeout                  time.Duration
		ended                    attempts
		wantTimeout, wantOverlap string
	}{
		{"dead", dead, "timed_out", 30 * time.Second, attempts{stopped}, "taskraft task retry 7 --timeout 1m", ""},
		{"retrying", retrying, "", time.Hour, attempts{hung}, "taskraft task update 7 --timeout 2h", grace},
		{"running again", running, "", time.Hour, attempts{hung}, "", grace},
		{"failed later", dead, "max_attempts", time.Hour, attempts{hung, failed}, "", grace},
		{"failed", dead, "max_attempts", time.Hour, attempts{failed}, "", ""},
		{"past its deadline", dead, "deadline", time.Hour, attempts{stopped}, "", ""},
		{"at the limit", dead, "timed_out", tasklimit.MaxTimeout, attempts{stopped}, "", ""},
		{"new", retrying, "", time.Hour, nil, "", ""},
	} {
		task := &taskraftv1.Task{
			Id: 7, State: tt.state, Reason: tt.reason, Ended: tt.ended,
			Spec: &taskraftv1.TaskSpec{Queue: "imports", Timeout: durationpb.New(tt.timeout)},
		}
		command := func(a *Advice) string {
			if a == nil {
				return ""
			}
			return a.Command
		}
		if got := command(ForTimeout(task)); got != tt.wantTimeout {
			t.Errorf("%s: got %q for the timeout, want %q", tt.name, got, tt.wantTimeout)
		}
		if got := command(ForOverlap(task)); got != tt.wantOverlap {
			t.Errorf("%s: got %q for an overlap, want %q", tt.name, got, tt.wantOverlap)
		}
	}
}
