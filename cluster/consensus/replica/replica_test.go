package replica

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/internal/notify"
)

// TestStuckRaftEndsTheMaster: when Raft refuses entries for a hand-over that nobody asked
// for, the master ends, so that another one can lead and its service manager starts it anew.
func TestStuckRaftEndsTheMaster(t *testing.T) {
	var got *fault.Error
	r := &Replica{Leader: notify.NewValue(leader.Leader{}), Fatal: func(f *fault.Error) { got = f }}
	_, err := r.outcome(refusedEntry{})
	if _, ok := errors.AsType[*leader.NotLeaderError](err); !ok {
		t.Errorf("the caller got %v, want a NotLeaderError", err)
	}
	if got == nil || got.Kind != fault.Raft {
		t.Errorf("the master goes on: %v", got)
	}
}

type refusedEntry struct{ raft.ApplyFuture }

func (refusedEntry) Error() error { return raft.ErrLeadershipTransferInProgress }
