package peers

import (
	"cmp"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/store/datadir"
)

// Replacement describes the members that a newly joined master may have been started to replace.
// The new master sends it in its Pong.
type Replacement struct {
	// Unheard lists the members that have been down ever since the new master joined.
	Unheard []string
	// Before is the number of members that the cluster had before the new master joined.
	Before int
}

// Peer is one entry of the --peers list: a master's name and Raft address.
type Peer struct{ Name, Raft string }

// StateHash is the hash of the state after the entry at Index. Index 0 means that there is no hash.
type StateHash struct{ Index, Hash uint64 }

// The methods that masters call on each other.
const (
	MethodIdentify  = "identify"
	MethodPing      = "ping"
	MethodTerm      = "confirm-term"
	MethodReadIndex = "read-index"
	MethodServing   = "serving"
)

// Info is a master's description of itself.
type Info struct {
	Name    string
	Boot    string
	Version string
	// Level is the highest feature level that the master's binary supports.
	Level uint32
	Raft  string
	GRPC  string
	HTTP  string
	// Key identifies the master's cluster key. It is empty if the master has none.
	Key string `json:",omitempty"`
	// Plain is set if the master has a cluster key, but currently allows plaintext connections as
	// well as TLS.
	Plain bool `json:",omitempty"`
	// Strict is set if the master refuses plaintext connections even when the cluster does not
	// require TLS.
	Strict bool `json:",omitempty"`
	// Upgrade is the master's record of the latest upgrade. The other masters merge it into theirs.
	Upgrade datadir.Upgrade `json:",omitzero"`
}

// Identity is the response to MethodIdentify, the only call that a master serves before it is part
// of a cluster.
type Identity struct {
	Info
	Incarnation string
	// ClusterID is empty until the master has formed or joined a cluster.
	ClusterID string
	// Formed lists the members that the cluster had when the master became part of it.
	Formed []datadir.Peer
	// Joined is set if the master joined a running cluster, instead of taking part in forming it.
	// Formed then lists the members at the time of the join.
	Joined bool `json:",omitempty"`
	// List is the master's --peers list, sorted by name.
	List []Peer
	// Heard maps the server ids of other masters to the highest applied index that they have
	// reported to this master.
	Heard map[string]uint64 `json:",omitempty"`
}

// Pong is the response to MethodPing. It describes the responding master.
type Pong struct {
	Info
	// Wall is the time on the master's wall clock, in Unix nanoseconds.
	Wall int64
	// Running is set if the master's Raft is running. It is not set while a master that has just
	// joined still has an empty log.
	Running bool
	Term    uint64
	// Serves is the term in which the master is serving as the leader, or 0 if it is not.
	Serves  uint64
	Applied uint64
	// Log is the position of the last entry in the master's log.
	Log LogEnd
	// State is the hash of the master's state after its last applied entry.
	State    StateHash
	FsyncP99 time.Duration
	// FsyncNow is the median duration of the master's last few log writes.
	FsyncNow      time.Duration
	DiskLow       bool
	CopiesHistory bool `json:",omitempty"`
	// Severity is the master's worst problem.
	Severity Severity `json:",omitempty"`
	// BacksUp is set if the master has a backup store.
	BacksUp bool              `json:",omitempty"`
	Shared  map[string]string `json:",omitempty"` // see cluster.Config.Shared
	// Moved holds the addresses at which the master reaches members that are no longer at their
	// address in Raft's configuration. See Roster.Moved.
	Moved map[raft.ServerID]string `json:",omitempty"`
	// Undecided is set if this master is the leader, has found that the masters' states differ, and
	// no majority of the masters has the same state.
	Undecided   bool
	Replacement *Replacement `json:",omitempty"`
	Stranger    bool         // the caller is not in this master's configuration
}

// Serving announces that the caller is serving as the leader of a term.
type Serving struct{ Term uint64 }

// TermQuery asks a master for its current term.
type TermQuery struct{ Term uint64 }

// TermResponse is the response to a TermQuery.
type TermResponse struct {
	Term uint64
	// Follows is set if the responding master is not the leader.
	Follows bool `json:",omitempty"`
}

// Fsync returns how long the master's log writes have recently taken. A master that runs an older
// version does not report that, so Fsync returns its 99th percentile as an upper bound.
func (p *Pong) Fsync() time.Duration { return cmp.Or(p.FsyncNow, p.FsyncP99) }
