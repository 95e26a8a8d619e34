package transport

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// absences keeps a follower that was down from waiting for its entries after it is back.
//
// The library doubles its pause after every failed AppendEntries, up to ten seconds, and a
// heartbeat that succeeds does not end the pause (replicateTo in replication.go of v1.7.3).
// A restarted master would follow its leader with an outdated table for that long, and would not
// help to commit. So while heartbeats to a follower fail, a failed AppendEntries does not return:
// the library then counts one failure for the whole outage.
type absences struct {
	mu         sync.Mutex
	replicates func(to raft.ServerID, term uint64) bool // nil: nothing is held back
	back       map[raft.ServerID]chan struct{}          // of absent followers; closed when one answers
}

// SetReplicationCheck tells the transport how to find out whether Raft still leads in a term and has a
// server as its follower. Raft cannot stop replicating to a server while a call to it waits.
func (r *Raft) SetReplicationCheck(f func(to raft.ServerID, term uint64) bool) {
	r.absent.mu.Lock()
	defer r.absent.mu.Unlock()
	r.absent.replicates = f
}

// heartbeatEnded records whether a follower has answered a heartbeat.
func (a *absences) heartbeatEnded(id raft.ServerID, answered bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch back, absent := a.back[id]; {
	case absent && answered:
		close(back)
		delete(a.back, id)
	case !absent && !answered:
		a.back[id] = make(chan struct{})
	}
}

// absenceCheck is how often a held call checks that Raft still needs it.
const absenceCheck = 50 * time.Millisecond

// await returns when a follower is not absent, or Raft no longer replicates to it in term.
func (a *absences) await(id raft.ServerID, term uint64, closed <-chan struct{}) {
	a.mu.Lock()
	back, replicates := a.back[id], a.replicates
	a.mu.Unlock()
	if back == nil || replicates == nil {
		return
	}
	tick := time.NewTicker(absenceCheck)
	defer tick.Stop()
	for replicates(id, term) {
		select {
		case <-tick.C:
		case <-back:
			return
		case <-closed:
			return
		}
	}
}
