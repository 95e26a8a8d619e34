package transport

import (
	"context"

	"github.com/hashicorp/raft"
)

// InjectTimeoutNow makes the local Raft a candidate immediately, as SendTimeoutNow does for another
// master. The election skips the pre-vote, and voters grant their votes even if they still know a
// leader. Call it only on a voting follower: a non-voter would depose a healthy leader, and a
// leader would depose itself. It returns when Raft has accepted the request.
func (r *Raft) InjectTimeoutNow(ctx context.Context) error {
	response := make(chan raft.RPCResponse, 1) // buffered, so that an unread response does not block Raft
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

// SendTimeoutNow makes a voting follower a candidate immediately. It returns when the follower's
// Raft has accepted the request, or after the transport's timeout. After a timeout, the request may
// still take effect.
func (r *Raft) SendTimeoutNow(to raft.Server) error {
	return r.TimeoutNow(to.ID, to.Address, r.newTimeoutNowRequest(), &raft.TimeoutNowResponse{})
}

func (r *Raft) newTimeoutNowRequest() *raft.TimeoutNowRequest {
	return &raft.TimeoutNowRequest{
		ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(r.id), Addr: []byte(r.addr),
	}
}
