package rpc_test

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestFailureEventNamesItsStep(t *testing.T) {
	current, upgraded := startMaster(t), startUpgraded(t, 5)
	for _, tt := range []struct {
		name       string
		m          *testMaster
		step, want string
	}{
		{"valid", current, "book", "book"},
		{"invalid", current, "bo\nok", ""},
		{"level5", upgraded, "book", ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			ctx, elapsed := t.Context(), durationpb.New(time.Second)
			submit(t, tt.m, &taskraftv1.TaskSpec{Queue: tt.name})
			a := pullTask(t, tt.m, tt.name, 1, tt.name)
			done := &taskraftv1.StepDone{Task: a.GetTask(), Fence: a.GetFence(), Name: "first", Elapsed: elapsed}
			if _, err := tt.m.RecordSteps(ctx, &taskraftv1.RecordStepsRequest{WorkerId: tt.name, BootId: tt.name + "-boot", Steps: []*taskraftv1.StepDone{done}}); err != nil {
				t.Fatal(err)
			}
			failure := &taskraftv1.Failure{Task: a.GetTask(), Fence: a.GetFence(), Error: "no", Step: tt.step, StepElapsed: elapsed}
			resp, err := tt.m.FailTask(ctx, &taskraftv1.FailTaskRequest{WorkerId: tt.name, BootId: tt.name + "-boot", Failure: failure})
			if err != nil {
				t.Fatal(err)
			}
			page, err := tt.m.ListEvents(ctx, &taskraftv1.ListEventsRequest{
				Task: a.GetTask(), Types: []string{"step_recorded", "failed"}, MinIndex: resp.GetPosition().GetIndex(),
			})
			if err != nil || len(page.GetEvents()) != 2 {
				t.Fatal(page, err)
			}
			recorded, failed := page.GetEvents()[0], page.GetEvents()[1]
			if failed.GetStep() != tt.want || (recorded.GetStepElapsed() != nil) != (tt.m == current) {
				t.Errorf("got %v and %v, want the step %q", recorded, failed, tt.want)
			}
		})
	}
}
