package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/consensus/transport"
	"github.com/taskraft/taskraft/cluster/leader"
)

const methodLeaderCall = "leader-call"

// LeaderHandler answers the requests of CallLeader. After an error, the request is repeated.
type LeaderHandler = func(ctx context.Context, request []byte) ([]byte, error)

// HandleLeaderCalls sets this master's handler for CallLeader.
func (n *Node) HandleLeaderCalls(h LeaderHandler) { n.leaderHandler.Store(&h) }

// CallLeader lets code above the cluster reach its counterpart on the leader, which may be this master. It repeats
// the request through failovers until ctx ends. When it succeeds, this master has applied what the handler proposed.
func (n *Node) CallLeader(ctx context.Context, request []byte) (reply []byte, err error) {
	for {
		l, changed := n.leader.Get()
		tenure, end := context.WithCancel(ctx)
		go func() { // a silent leader would keep the call until ctx ends
			defer end()
			select {
			case <-changed:
			case <-tenure.Done():
			}
		}()
		reply, err = n.callLeader(tenure, l, request)
		if end(); err == nil {
			return reply, n.CatchUp(ctx)
		}
		select {
		case <-time.After(catchUpRetry):
		case <-ctx.Done():
			return nil, err
		}
	}
}

func (n *Node) callLeader(ctx context.Context, l leader.Leader, request []byte) (reply []byte, err error) {
	if l.Self {
		return n.handleLeaderCall(ctx, transport.Caller{}, request)
	}
	for _, s := range n.peers.Others() {
		if peers.NameOf(s.ID) == l.Name {
			err = n.peers.Call(ctx, s, methodLeaderCall, request, &reply)
			return reply, err
		}
	}
	return nil, errors.New("there is no leader")
}

func (n *Node) handleLeaderCall(ctx context.Context, _ transport.Caller, request []byte) ([]byte, error) {
	h := n.leaderHandler.Load()
	if l, _ := n.leader.Get(); !l.Self || h == nil {
		return nil, fmt.Errorf("%s is not serving as the leader", n.cfg.Name)
	}
	return (*h)(ctx, request)
}
