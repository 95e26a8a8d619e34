package transport

import (
	"context"
	"time"
)

// AwaitRaftConnsClosed waits until no raft connection from a server is open, or until ctx is done.
// After the server's process has died, that means that the local Raft has read and handled
// everything that the server had sent. The local log can then be compared with the logs of other
// masters.
func (p *Port) AwaitRaftConnsClosed(ctx context.Context, serverID string) {
	const pollInterval = time.Millisecond
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for p.hasRaftConnFrom(serverID) {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

func (p *Port) hasRaftConnFrom(serverID string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.conns {
		if c.inbound && c.kind == KindRaft && c.peer.ID == serverID {
			return true
		}
	}
	return false
}
