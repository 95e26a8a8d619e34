package transport

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// absentFollowers ensures that a follower that was down receives its entries as soon as it is back.
//
// The library doubles its backoff after every failed AppendEntries, up to ten seconds, and a
// successful heartbeat does not end the backoff (replicateTo in replication.go of v1.7.3). For that
// long, a restarted master would follow its leader with a stale state, and would not help to
// commit. So while heartbeats to a follower fail, a failed AppendEntries blocks instead of
// returning. The library then counts only one failure for the whole outage.
type absentFollowers struct {
	mu sync.Mutex
	// isReplicating reports whether Raft, as the leader of term, still replicates to a follower.
	// While it is nil, failed AppendEntries calls return without blocking.
	isReplicating func(to raft.ServerID, term uint64) bool
	// backOnline has a channel for each absent follower. The channel is closed when the follower
	// responds again.
	backOnline map[raft.ServerID]chan struct{}
}

// SetReplicationCheck sets a function that reports whether Raft is still the leader of a term and
// has a server as its follower. The transport needs it to release blocked calls, because Raft
// cannot stop replicating to a server while a call to that server is blocked.
func (r *Raft) SetReplicationCheck(f func(to raft.ServerID, term uint64) bool) {
	r.absent.mu.Lock()
	defer r.absent.mu.Unlock()
	r.absent.isReplicating = f
}

// recordHeartbeat records whether a follower has responded to a heartbeat.
func (a *absentFollowers) recordHeartbeat(id raft.ServerID, answered bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch returned, absent := a.backOnline[id]; {
	case absent && answered:
		close(returned)
		delete(a.backOnline, id)
	case !absent && !answered:
		a.backOnline[id] = make(chan struct{})
	}
}

// absencePollInterval is how often a blocked call checks whether Raft still needs it.
const absencePollInterval = 50 * time.Millisecond

// awaitReturn blocks while a follower is absent. It returns early if Raft no longer replicates to
// the follower in term, or if closed is closed.
func (a *absentFollowers) awaitReturn(id raft.ServerID, term uint64, closed <-chan struct{}) {
	a.mu.Lock()
	returned, isReplicating := a.backOnline[id], a.isReplicating
	a.mu.Unlock()
	if returned == nil || isReplicating == nil {
		return
	}
	tick := time.NewTicker(absencePollInterval)
	defer tick.Stop()
	for isReplicating(id, term) {
		select {
		case <-tick.C:
		case <-returned:
			return
		case <-closed:
			return
		}
	}
}
