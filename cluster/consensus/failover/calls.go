package failover

import (
	"context"
	"errors"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/consensus/transport"
)

// Names of the calls that followers make to each other.
const (
	methodDeath       = "death-report"
	methodIsCandidate = "stands"
	methodSilence     = "leader-silent"
)

// Register registers the handlers for the calls of other voters. current returns the Watcher, or
// nil before Raft has started. If enabled is false, this master never agrees that the leader is
// silent.
func Register(p *transport.Port, current func() *Watcher, enabled bool) {
	transport.Handle(p, transport.Members, methodDeath, func(_ context.Context, from transport.Caller, r DeathReport) (struct{}, error) {
		w := current()
		if w == nil {
			return struct{}{}, errors.New("raft is not running yet")
		}
		w.HandleReport(from.ID, r)
		return struct{}{}, nil
	})
	transport.Handle(p, transport.Members, methodIsCandidate, func(_ context.Context, _ transport.Caller, after Death) (bool, error) {
		w := current()
		return w != nil && w.HasStood(after), nil
	})
	transport.Handle(p, transport.Members, methodSilence, func(_ context.Context, _ transport.Caller, q silenceQuery) (silenceView, error) {
		if w := current(); w != nil && enabled {
			return w.handleSilenceQuery(q), nil
		}
		return silenceView{}, nil
	})
}

// sendReport reports the leader's death to a voter.
func sendReport(ctx context.Context, p *peers.Roster, to raft.Server, d DeathReport) error {
	return p.Call(ctx, to, methodDeath, d, nil)
}

// askIfCandidate asks a voter whether it has already started an election to replace the given dead
// leader. An error counts as "no", because masters that run Taskraft's first release do not support
// this call.
func askIfCandidate(ctx context.Context, p *peers.Roster, to raft.Server, after Death) bool {
	var yes bool
	err := p.Call(ctx, to, methodIsCandidate, after, &yes)
	return err == nil && yes
}
