package rpc_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// A replay is told which requests were answered and which were rejected. Those outcomes bind it
// until a retry from an earlier step releases them (S57).
func TestAssignmentHasOutcomesOfRequests(t *testing.T) {
	const answered, rejected, unknown = "REQUEST_ANSWERED", "REQUEST_REJECTED", "REQUEST_OUTCOME_UNSPECIFIED"
	want := [2][]string{{rejected + " true", answered + " true"}, {rejected + " true", unknown + " false"}}
	m, ctx := startMaster(t), t.Context()
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	id := submit(t, m, &taskraftv1.TaskSpec{Queue: "carts"})
	for _, item := range []string{"piano", "tea"} {
		check(m.SignalTask(ctx, &taskraftv1.SignalTaskRequest{Id: id, Name: "add", RequestId: item}))
	}
	polls := uint64(0)
	startAttempt := func() (fence uint64, outcomes []string) {
		polls++
		resp, err := m.RequestTask(ctx, &taskraftv1.RequestTaskRequest{
			WorkerId: "cart", BootId: "cart-boot", Queues: []*taskraftv1.QueueWeight{{Queue: "carts"}},
			Max: 1, PollSeq: polls, Steps: true, Wait: durationpb.New(time.Minute),
		})
		check(resp, err)
		a := resp.GetAssignments()[0]
		for _, step := range a.GetSteps() {
			if step.GetAnswered() {
				outcomes = append(outcomes, fmt.Sprint(step.GetOutcome(), " ", step.GetOutcomeBinding()))
			}
		}
		return a.GetFence(), outcomes
	}
	fail := func(fence uint64) {
		failure := &taskraftv1.Failure{Task: id, Fence: fence, Error: "no", Permanent: true}
		check(m.FailTask(ctx, &taskraftv1.FailTaskRequest{WorkerId: "cart", BootId: "cart-boot", Failure: failure}))
	}

	fence, _ := startAttempt()
	check(m.RecordSteps(ctx, &taskraftv1.RecordStepsRequest{WorkerId: "cart", BootId: "cart-boot", Steps: []*taskraftv1.StepDone{
		{Task: id, Fence: fence, Name: "add", Answers: "piano", Error: "not sold", Binding: true},
		{Task: id, Fence: fence, Name: "reserve"},
		{Task: id, Fence: fence, Name: "add", Answers: "tea", Binding: true},
	}}))
	for i, fromStep := range []string{"", "reserve"} {
		fail(fence)
		check(m.RetryTask(ctx, &taskraftv1.RetryTaskRequest{Id: id, FromStep: fromStep}))
		var got []string
		fence, got = startAttempt()
		if !slices.Equal(got, want[i]) {
			t.Errorf("after a retry from %q: got %q, want %q", fromStep, got, want[i])
		}
	}
}
