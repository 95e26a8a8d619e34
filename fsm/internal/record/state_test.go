package record

import "testing"

func TestEveryValueHasAName(t *testing.T) {
	if len(outcomeNames) != int(LastOutcome)+1 || len(causeNames) != int(LastCause)+1 || len(stateNames) != int(Cancelled)+1 {
		t.Error("a number without a name, or a name without a number")
	}
}
