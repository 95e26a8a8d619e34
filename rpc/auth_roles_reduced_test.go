package rpc_test

import (
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// A worker that loses the role to submit follow-ups keeps working. If its stream failed with a
// permission error, the worker would exit.
func TestWorkerStreamSurvivesLosingSubmitRole(t *testing.T) {
	k := startKeyedMaster(t)
	m := k.dialWithTokenCert(k.createToken("worker", "work:mail", "submit:pay"))
	// this stream fails when the role is lost, which shows when the change has taken effect
	batch, err := m.SubmitBatch(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := batch.Send(&taskraftv1.SubmitBatchRequest{Tasks: []*taskraftv1.TaskSpec{{Queue: "pay"}}}); err != nil {
			t.Fatal(err)
		}
	}
	work, err := m.Work(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	send := func(msg *taskraftv1.WorkerMessage) {
		t.Helper()
		if err := work.Send(msg); err != nil {
			t.Fatal(err)
		}
	}
	run := func(followUp ...*taskraftv1.TaskSpec) taskraftv1.Outcome {
		t.Helper()
		submit(t, k.testMaster, &taskraftv1.TaskSpec{Queue: "mail"})
		for {
			got, err := work.Recv()
			if err != nil {
				t.Fatalf("the worker's stream: %v", err)
			}
			for _, a := range got.GetAssignments() {
				send(&taskraftv1.WorkerMessage{Completions: []*taskraftv1.Completion{{Task: a.GetTask(), Fence: a.GetFence(), FollowUp: followUp}}})
			}
			if len(got.GetOutcomes()) > 0 {
				return got.GetOutcomes()[0].GetOutcome()
			}
		}
	}
	send(&taskraftv1.WorkerMessage{Attach: &taskraftv1.Attach{
		WorkerId: "w", BootId: "b", Slots: 1, Queues: []*taskraftv1.QueueWeight{{Queue: "mail"}},
	}})
	if o := run(&taskraftv1.TaskSpec{Queue: "pay"}); o != taskraftv1.Outcome_ACCEPTED {
		t.Errorf("with a follow-up that it may submit: %v", o)
	}
	if _, err := k.UpdateToken(t.Context(), &taskraftv1.UpdateTokenRequest{Name: "worker", May: []string{"work:mail"}}); err != nil {
		t.Fatal(err)
	}
	wantStatus(t, batch.RecvMsg(new(taskraftv1.SubmitBatchResponse)), codes.PermissionDenied, reason.NoRight, "")
	for range 3 {
		if o := run(); o != taskraftv1.Outcome_ACCEPTED {
			t.Errorf("without one: %v", o)
		}
	}
}
