package logcodec

import "testing"

func TestEveryHoldReasonHasAName(t *testing.T) {
	if len(holdReasonNames) != int(HeldByKindRate)+1 {
		t.Error("a number without a name, or a name without a number")
	}
}
