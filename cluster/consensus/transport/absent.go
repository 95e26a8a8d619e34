package transport

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// absentFollowers keeps a follower that was down from waiting for its entries after it is back.
//
// The library doubles its pause after every failed AppendEntries, up to ten seconds, and a
// heartbeat that succeeds does not end the pause (replicateTo in replication.go of v1.7.3).
// A restarted master would follow its leader with an outdated table for that long, and would not
// help to commit. So while heartbeats to a follower fail, a failed AppendEntries does not return:
// the library then counts one failure for the whole outage.
type absentFollowers struct {
	mu            sync.Mutex
	isReplicating func(to raft.ServerID, term uint64) bool // nil: nothing is held back
	returned      map[raft.ServerID]chan struct{}          // of absent followers; closed when one answers
}

// SetReplicationCheck tells the transport how to find out whether Raft still leads in a term and has a
// server as its follower. Raft cannot stop replicating to a server while a call to it waits.
func (r *Raft) SetReplicationCheck(f func(to raft.ServerID, term uint64) bool) {
	r.absent.mu.Lock()
	defer r.absent.mu.Unlock()
	r.absent.isReplicating = f
}

// recordHeartbeat records whether a follower has answered a heartbeat.
func (a *absentFollowers) recordHeartbeat(id raft.ServerID, answered bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch returned, absent := a.returned[id]; {
	case absent && answered:
		close(returned)
		delete(a.returned, id)
	case !absent && !answered:
		a.returned[id] = make(chan struct{})
	}
}

// absencePollInterval is how often a held call checks that Raft still needs it.
const absencePollInterval = 50 * time.Millisecond

// awaitReturn returns when a follower is not absent, or Raft no longer replicates to it in term.
func (a *absentFollowers) awaitReturn(id raft.ServerID, term uint64, closed <-chan struct{}) {
	a.mu.Lock()
	returned, isReplicating := a.returned[id], a.isReplicating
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
