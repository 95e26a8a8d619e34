package rpc

import (
	"context"
	"encoding/hex"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/internal/calls/callpool"
)

// principal names who asks for a change, for the log and the events: client:ID, or client:NAME/ID
// for the holder of a token. ID is its address unless it numbers its calls itself.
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

// workerPrincipal names a worker: worker:ID, or worker:ID/NAME with a token of that name.
func workerPrincipal(ctx context.Context, id string) string {
	return leader.TokenFromContext(ctx).Principal("worker:" + id)
}
