package rpc_test

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/rpc/reason"
	v1 "github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestCancellingAnArchivedSagaCompensates(t *testing.T) {
	for name, deadline := range map[string]*durationpb.Duration{"without a deadline": nil, "with a deadline": durationpb.New(10 * time.Minute)} {
		t.Run(name, func(t *testing.T) {
			m := startMaster(t)
			archiveDead(t, m, "shop", true)
			id := submit(t, m, &v1.TaskSpec{Queue: "shop", Deadline: deadline})
			a := startAttempt(t, m, "shop", 1)
			saga := &v1.Park{Name: "saga (cancelled)", Kind: v1.StepKind_STEP_SIGNAL}
			open := &v1.StartWaitsRequest{WorkerId: "shop", BootId: "shop-boot", Task: id, Fence: a.GetFence(), Start: []*v1.Park{saga}}
			if _, err := m.StartWaits(t.Context(), open); err != nil {
				t.Fatal(err)
			}
			failAttempt(t, m, "shop", a, &v1.Failure{Error: "a bug", Permanent: true})
			plain := submitKilled(t, m, &v1.TaskSpec{Queue: "shop"})
			if task := mustGetTask(t, m, id); !task.GetArchived() || !task.GetInSaga() {
				t.Fatalf("got %v, want an archived saga", task)
			}

			resp, err := m.CancelTask(t.Context(), &v1.CancelTaskRequest{Id: id})
			if task := resp.GetTask(); err != nil || task.GetState() != v1.TaskState_READY || !task.GetCompensating() {
				t.Errorf("got %v, %v, want a task that is ready to compensate", task, err)
			}
			if _, err := m.CancelTask(t.Context(), &v1.CancelTaskRequest{Id: plain}); errorReason(err) != reason.Forgotten {
				t.Errorf("a task without a saga: got %v", err)
			}
		})
	}
}
