package transport

import (
	"context"

	"github.com/hashicorp/raft"
)

// InjectTimeoutNow makes the local Raft a candidate at once, past the pre-vote
// and past the others' belief in a leader, as SendTimeoutNow does elsewhere. Only a
// follower that is a voter may do so: a non-voter would depose a healthy leader,
// and a leader itself. It returns when Raft has taken it.
func (r *Raft) InjectTimeoutNow(ctx context.Context) error {
	response := make(chan raft.RPCResponse, 1) // an unread answer must not block Raft
	rpc := raft.RPC{Command: r.newTimeoutNowRequest(), RespChan: response}
	select {
	case r.rpcs <- rpc:
	case <-r.done:
		return ErrClosed
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case resp := <-response:
		return resp.Error
	case <-r.done:
		return ErrClosed
	case <-ctx.Done():
		return ctx.Err()
	}
}

// SendTimeoutNow makes a follower that is a voter a candidate at once. It returns when its
// Raft has taken it, or after the transport's timeout; it may take it even later.
func (r *Raft) SendTimeoutNow(to raft.Server) error {
	return r.TimeoutNow(to.ID, to.Address, r.newTimeoutNowRequest(), &raft.TimeoutNowResponse{})
}

func (r *Raft) newTimeoutNowRequest() *raft.TimeoutNowRequest {
	return &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{
		ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(r.id), Addr: []byte(r.addr),
	}}
}
