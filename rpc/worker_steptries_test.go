package rpc_test

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestFailureEventNamesItsStep(t *testing.T) {
	m := startMaster(t)
	for _, tt := range []struct {
		name       string
		step, want string
	}{
		{"valid", "book", "book"},
		{"invalid", "bo\nok", ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			ctx, elapsed := t.Context(), durationpb.New(time.Second)
			submit(t, m, &taskraftv1.TaskSpec{Queue: tt.name})
			a := pullTask(t, m, tt.name, 1, tt.name)
			done := &taskraftv1.StepDone{Task: a.GetTask(), Fence: a.GetFence(), Name: "first", Elapsed: elapsed}
			if _, err := m.RecordSteps(ctx, &taskraftv1.RecordStepsRequest{WorkerId: tt.name, BootId: tt.name + "-boot", Steps: []*taskraftv1.StepDone{done}}); err != nil {
				t.Fatal(err)
			}
			failure := &taskraftv1.Failure{Task: a.GetTask(), Fence: a.GetFence(), Error: "no", Step: tt.step, StepElapsed: elapsed}
			resp, err := m.FailTask(ctx, &taskraftv1.FailTaskRequest{WorkerId: tt.name, BootId: tt.name + "-boot", Failure: failure})
			if err != nil {
				t.Fatal(err)
			}
			page, err := m.ListEvents(ctx, &taskraftv1.ListEventsRequest{
				Task: a.GetTask(), Types: []string{"step_recorded", "failed"}, MinIndex: resp.GetPosition().GetIndex(),
			})
			if err != nil || len(page.GetEvents()) != 2 {
				t.Fatal(page, err)
			}
			recorded, failed := page.GetEvents()[0], page.GetEvents()[1]
			if failed.GetStep() != tt.want || recorded.GetStepElapsed() == nil {
				t.Errorf("got %v and %v, want the step %q", recorded, failed, tt.want)
			}
		})
	}
}
