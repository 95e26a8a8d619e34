package replica

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/internal/notify"
)

// If Raft rejects entries because of a leadership transfer that was never requested, the master
// stops. Another master can then become the leader, and the service manager restarts this one.
func TestStuckLeadershipTransferStopsMaster(t *testing.T) {
	var got *fault.Error
	r := &Replica{Leader: notify.NewValue(leader.Leader{}), Fatal: func(f *fault.Error) { got = f }}
	_, err := r.outcome(rejectedFuture{})
	if _, ok := errors.AsType[*leader.NotLeaderError](err); !ok {
		t.Errorf("the caller got %v, want a NotLeaderError", err)
	}
	if got == nil || got.Kind != fault.Raft {
		t.Errorf("the master goes on: %v", got)
	}
}

type rejectedFuture struct{ raft.ApplyFuture }

func (rejectedFuture) Error() error { return raft.ErrLeadershipTransferInProgress }
