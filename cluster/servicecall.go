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

const methodServiceCall = "service-call"

// ServiceHandler handles a service call. Service calls let the packages above cluster communicate
// with their counterparts on other masters.
type ServiceHandler = func(ctx context.Context, request []byte) ([]byte, error)

// serviceCall is the request of a service call. Masters of different versions exchange it, so its
// JSON names are frozen.
type serviceCall struct {
	Service  string `json:"service"`
	Request  []byte `json:"request"`
	ToLeader bool   `json:"to_leader,omitempty"`
}

// HandleCalls sets this master's handler for a service.
func (n *Node) HandleCalls(service string, h ServiceHandler) { n.services.Store(service, h) }

// CallOthers calls a service once on every other master, and returns the first reply that is not empty, or nil.
func (n *Node) CallOthers(ctx context.Context, service string, request []byte) []byte {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	others := n.peers.Others()
	replies := make(chan []byte, len(others))
	for _, s := range others {
		go func() {
			var reply []byte
			if n.peers.Call(ctx, s, methodServiceCall, serviceCall{Service: service, Request: request}, &reply) != nil {
				reply = nil
			}
			replies <- reply
		}()
	}
	for range others {
		if reply := <-replies; len(reply) > 0 {
			return reply
		}
	}
	return nil
}

// CallLeader calls a service on the leader, which may be this master. It retries after errors and
// across failovers until ctx is done. When it succeeds, this master has applied every command that
// the handler proposed.
func (n *Node) CallLeader(ctx context.Context, service string, request []byte) (reply []byte, err error) {
	for {
		l, changed := n.leader.Get()
		callCtx, cancel := context.WithCancel(ctx)
		go func() { // Cancel the call when the leader changes. An unresponsive leader would otherwise block it until ctx is done.
			defer cancel()
			select {
			case <-changed:
			case <-callCtx.Done():
			}
		}()
		reply, err = n.callLeader(callCtx, l, serviceCall{Service: service, Request: request, ToLeader: true})
		cancel()
		if err == nil {
			return reply, n.CatchUp(ctx)
		}
		select {
		case <-time.After(catchUpRetryDelay):
		case <-ctx.Done():
			return nil, err
		}
	}
}

func (n *Node) callLeader(ctx context.Context, l leader.Leader, call serviceCall) (reply []byte, err error) {
	if l.Self {
		return n.handleServiceCall(ctx, transport.Caller{}, call)
	}
	for _, s := range n.peers.Others() {
		if peers.NameOf(s.ID) == l.Name {
			err = n.peers.Call(ctx, s, methodServiceCall, call, &reply)
			return reply, err
		}
	}
	return nil, errors.New("there is no leader")
}

func (n *Node) handleServiceCall(ctx context.Context, _ transport.Caller, call serviceCall) ([]byte, error) {
	if l, _ := n.leader.Get(); call.ToLeader && !l.Self {
		return nil, fmt.Errorf("%s is not serving as the leader", n.cfg.Name)
	}
	h, ok := n.services.Load(call.Service)
	if !ok {
		return nil, fmt.Errorf("%s has no service %q", n.cfg.Name, call.Service)
	}
	return h.(ServiceHandler)(ctx, call.Request)
}
