package cli

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestUndoneSteps(t *testing.T) {
	steps := []*taskraftv1.Step{
		{Kind: taskraftv1.StepKind_STEP_SIGNAL, Name: "approve"},
		{Kind: taskraftv1.StepKind_STEP_RUN, Name: "charge"},
		{Kind: taskraftv1.StepKind_STEP_CALL, Name: "ship", Error: "DEAD: no such address"},
		{Kind: taskraftv1.StepKind_STEP_RUN, Name: "refund (compensating)"},
		{Kind: taskraftv1.StepKind_STEP_RUN, Name: "refund"},
	}
	for from, want := range map[string][]string{"charge": nil, "ship": {"charge"}, "refund": nil, "unknown": nil} {
		if got := undoneSteps(steps, from); !slices.Equal(got, want) {
			t.Errorf("from %s: got %q, want %q", from, got, want)
		}
	}
	if got := undoneSteps(steps[:3], "ship"); got != nil {
		t.Errorf("without compensations: got %q", got)
	}
}

func TestUndoneStepsOfOtherBranches(t *testing.T) {
	at := func(seconds int64) *timestamppb.Timestamp { return &timestamppb.Timestamp{Seconds: seconds} }
	steps := []*taskraftv1.Step{
		{Kind: taskraftv1.StepKind_STEP_FAILURE, Name: "car", Error: "busy", Time: at(2)},
		{Kind: taskraftv1.StepKind_STEP_RUN, Name: "charge", Time: at(3)},
		{Kind: taskraftv1.StepKind_STEP_CALL, Name: "hotel", Since: at(1), Time: at(4)},
		{Kind: taskraftv1.StepKind_STEP_RUN, Name: "car", Time: at(5)},
		{Kind: taskraftv1.StepKind_STEP_CALL, Name: "ticket", Since: at(6), Time: at(7)},
		{Kind: taskraftv1.StepKind_STEP_RUN, Name: "refund (compensating)", Time: at(8)},
	}
	if got, want := undoneSteps(steps, "charge"), []string{"hotel", "car"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
