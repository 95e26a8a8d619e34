package taskview

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestGetShowsWorkflowTimeline(t *testing.T) {
	at := func(second int64) *timestamppb.Timestamp { return timestamppb.New(time.Unix(1e9+second, 0)) }
	const trace = "KeyError: 'sku'\n\n  File \"shop.py\", line 3\x1b[2J\n    stock[sku]"
	task := &taskraftv1.Task{
		State: taskraftv1.TaskState_RUNNING, Generation: 1, Attempts: 3, Failures: 1, SubmitTime: at(0), Error: trace,
		Attempt:      &taskraftv1.Attempt{Number: 3, Fence: 3, WorkerId: "w3", StartTime: at(6)},
		RunningSteps: []*taskraftv1.RunningStep{{Name: "ship", StartTime: at(6)}},
		Ended: []*taskraftv1.EndedAttempt{
			{Fence: 1, WorkerId: "w1", Cause: "parked", StartTime: at(0), EndTime: at(2)},
			{Fence: 2, WorkerId: "w2", Cause: "failed", Error: trace, StartTime: at(4), EndTime: at(5)},
		},
		Steps: []*taskraftv1.Step{
			{Kind: taskraftv1.StepKind_STEP_FAILURE, Name: "charge", Error: "down", Fence: 1, Time: at(1)},
			{Kind: taskraftv1.StepKind_STEP_RUN, Name: "charge", Result: []byte("17"), Fence: 1, Time: at(2)},
			{Kind: taskraftv1.StepKind_STEP_VALUE, Name: "status", Result: []byte(`"paid"`), Index: 1, Fence: 1, Time: at(2)},
			{Kind: taskraftv1.StepKind_STEP_CALL, Name: "mail", Task: 9, Omitted: true, Since: at(2), Time: at(4)},
			{Kind: taskraftv1.StepKind_STEP_REPEATED_SIGNAL, Name: "add", Index: 1, Sender: "shop", RequestId: "r1", Answered: true, Time: at(4)},
			{Kind: taskraftv1.StepKind_STEP_ANSWER, Name: "add", RequestId: "r1", Result: []byte("2"), Fence: 2, Time: at(4)},
			{Kind: taskraftv1.StepKind_STEP_SIGNAL, Name: "aprove", Time: at(7)},
		},
	}
	var b strings.Builder
	if err := DescribeTask(&b, task); err != nil {
		t.Fatal(err)
	}
	got := b.String()
	for _, want := range []string{
		"running step  ship for ", "error in full:\n  KeyError: 'sku'\n\n    File \"shop.py\", line 3\\x1b[2J\n      stock[sku]\n",
		"published values:\n  status: \"paid\"\n", "after 2 tries, fence 1): 17", "    try 1 failed (", "child task mail (task 9, ", "see that task for its result",
		"signal add received (number 2, request r1, from shop)", "    answered (fence 2): 2", "on w2, fence 2): KeyError: 'sku'\n", "step ship running", "signal aprove unread",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("task get lacks %q:\n%s", want, got)
		}
	}
	if strings.Contains(got, "parked") || strings.Contains(got, "w1") {
		t.Errorf("task get shows a suspension as an attempt:\n%s", got)
	}
}
