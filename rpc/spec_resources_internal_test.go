package rpc

import (
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// The log of feature level 1 cannot store resource requests. A push worker's follow-up that has
// some must be rejected, and not silently lose them.
func TestFollowUpResourcesAreRejectedAtLevel1(t *testing.T) {
	needy := []*fsmpb.TaskSpec{{}, {Needs: []*fsmpb.Amount{{Name: "gpu", Amount: 1}}}}
	for level, want := range map[uint32]bool{1: true, 2: false} {
		if err := checkFollowUpLevel(level, needy); (err != nil) != want {
			t.Errorf("at level %d: %v", level, err)
		}
	}
	if err := checkFollowUpLevel(1, needy[:1]); err != nil {
		t.Errorf("without needs: %v", err)
	}
}
