package worker

import (
	"testing"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestLaterResultsWaitForEarlierSignals(t *testing.T) {
	h := &history{steps: []*taskraftv1.Step{
		{Kind: taskraftv1.StepKind_STEP_SIGNAL, Name: "deposit"},
		{Kind: taskraftv1.StepKind_STEP_REPEATED_SIGNAL, Name: "deposit", Index: 1},
		{Kind: taskraftv1.StepKind_STEP_SIGNAL, Name: "withdraw"},
	}}
	for position := range 2 {
		if !h.expectsResultBefore(2) {
			t.Errorf("the withdrawal overtakes the deposit at position %d", position)
		}
		h.markDelivered(position)
	}
	if h.expectsResultBefore(2) {
		t.Error("the withdrawal still waits after both deposits")
	}
}
