package rpc

import (
	"context"
	"encoding/hex"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/internal/calls/callpool"
)

// principal identifies the client that requests a change, for the log and for events. It returns
// client:ID, or client:NAME/ID for a caller with a token called NAME. ID is a prefix of clientID if
// the client has sent that id itself. If there is no client id, or a master has assigned one on the
// client's behalf, ID is the client's address.
func principal(ctx context.Context, clientID []byte) string {
	id := remoteAddr(ctx)
	if len(clientID) >= 4 && !callpool.IsPooled(clientID) {
		id = hex.EncodeToString(clientID[:4])
	}
	if call := tokenCallFrom(ctx); call != nil {
		id = call.Caller().Token.Name + "/" + id
	}
	return "client:" + id
}

// workerPrincipal identifies the worker that requests a change, for the log and for events. It
// returns worker:ID, or worker:ID/NAME for a worker with a token called NAME.
func workerPrincipal(ctx context.Context, id string) string {
	return leader.TokenFromContext(ctx).Principal("worker:" + id)
}
