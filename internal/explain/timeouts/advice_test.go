package timeouts

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/internal/input/tasklimit"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestAdviceNamesTheCommand(t *testing.T) {
	const dead, retrying, running = taskraftv1.TaskState_DEAD, taskraftv1.TaskState_SCHEDULED, taskraftv1.TaskState_RUNNING
	at := func(seconds int64) *timestamppb.Timestamp { return &timestamppb.Timestamp{Seconds: seconds} }
	type attempt = taskraftv1.EndedAttempt
	stopped := &attempt{Fence: 1, Cause: "timed_out", StartTime: at(0), EndTime: at(30)}
	hung := &attempt{Fence: 1, Cause: "timed_out", StartTime: at(0), EndTime: at(40), NotStopped: true}
	stuck := &attempt{Fence: 1, Cause: "timed_out", WorkerId: "w7", NotStopped: true, Stuck: true}
	begun := &attempt{Cause: "timed_out", StartTime: at(0), Progress: &taskraftv1.Progress{Fraction: 0.1, Time: at(30)}}
	failed := &attempt{Fence: 2, Cause: "failed", Error: "no"}
	lost := &attempt{Fence: 1, Cause: "expired"}
	late := []*taskraftv1.Superseded{{Fence: 1, Time: at(200)}}
	for _, tt := range []struct {
		name    string
		state   taskraftv1.TaskState
		reason  string
		timeout time.Duration
		ended   []*attempt
		late    []*taskraftv1.Superseded
		want    string
	}{
		{"dead", dead, "timed_out", 30 * time.Second, []*attempt{stopped}, nil, "task retry 7 --timeout 1m"},
		{"retrying", retrying, "", time.Hour, []*attempt{stopped}, nil, "task update 7 --timeout 2h"},
		{"with progress", dead, "timed_out", 30 * time.Second, []*attempt{begun}, nil, "task retry 7 --timeout 8m"},
		{"finished late", dead, "timed_out", 30 * time.Second, []*attempt{hung}, late, "task retry 7 --timeout 5m"},
		{"hung", dead, "timed_out", 30 * time.Second, []*attempt{hung}, nil, ""},
		{"stuck", running, "", time.Hour, []*attempt{stuck}, nil, "worker get w7"},
		{"lost", dead, "max_attempts", time.Hour, []*attempt{lost, failed}, late, "queue set imports --self-fence"},
		{"lost without a successor", dead, "poison", time.Hour, []*attempt{lost}, late, ""},
		{"failed", dead, "max_attempts", time.Hour, []*attempt{failed}, nil, ""},
		{"past its deadline", dead, "deadline", time.Hour, []*attempt{stopped}, nil, ""},
		{"at the limit", dead, "timed_out", tasklimit.MaxTimeout, []*attempt{stopped}, nil, ""},
		{"new", retrying, "", time.Hour, nil, nil, ""},
	} {
		task := &taskraftv1.Task{
			Id: 7, State: tt.state, Reason: tt.reason, Ended: tt.ended, Superseded: tt.late,
			Spec: &taskraftv1.TaskSpec{Queue: "imports", Timeout: durationpb.New(tt.timeout)},
		}
		var commands []string
		for _, advice := range []*Advice{ForStuckHandlers(task), ForOverlap(task), ForTimeout(task)} {
			if advice != nil {
				commands = append(commands, strings.TrimPrefix(advice.Command, "taskraft "))
			}
		}
		if got := strings.Join(commands, "; "); got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}
