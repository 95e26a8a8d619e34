package rpc

import (
	"slices"
	"testing"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Reading the result of a step is audited like reading the result of a task.
func TestStepResultsAreAuditedAsContent(t *testing.T) {
	for _, tt := range []struct {
		step *taskraftv1.Step
		want []string
	}{{&taskraftv1.Step{Name: "pay", Result: []byte("42")}, []string{"shop"}}, {&taskraftv1.Step{Name: "nap"}, nil}} {
		answer := &taskraftv1.GetTaskResponse{Task: &taskraftv1.Task{Spec: &taskraftv1.TaskSpec{Queue: "shop"}, Steps: []*taskraftv1.Step{tt.step}}}
		if got := queuesWithContent(answer); !slices.Equal(got, tt.want) {
			t.Errorf("%v: got %v, want %v", tt.step, got, tt.want)
		}
	}
}
