package peers

import (
	"cmp"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/store/datadir"
)

// Replacement is a joined master's information about the members that it may be meant to replace.
type Replacement struct {
	Unheard []string // the members that have been down ever since the master joined
	Before  int      // the number of members before the master joined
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
	Level   uint32 // the highest feature level that its binary supports
	Raft    string
	GRPC    string
	HTTP    string
	Key     string `json:",omitempty"` // identifies its cluster key, or is empty if it has none
	Plain   bool   `json:",omitempty"` // it also uses plaintext connections (set only if it has a key)
	Strict  bool   `json:",omitempty"` // it would not use plaintext even in a cluster that is not locked
}

// Identity is the response to MethodIdentify, the only call that a master serves before it is part
// of a cluster.
type Identity struct {
	Info
	Incarnation string
	ClusterID   string         // empty until the master has adopted a cluster
	Formed      []datadir.Peer // the member list that it adopted
	Joined      bool           `json:",omitempty"` // it joined a running cluster, and Formed lists the members at that time
	List        []Peer         // its --peers list, sorted by name
	// Heard maps the server ids of other masters to the highest applied index that they have
	// reported to this master.
	Heard map[string]uint64 `json:",omitempty"`
}

// Pong is the response to MethodPing. It describes the responding master.
type Pong struct {
	Info
	Wall          int64 // its wall clock, in Unix nanoseconds
	Running       bool  // its Raft is running, and it is not a new joiner with an empty log
	Term          uint64
	Serves        uint64 // the term in which it is serving as the leader, or 0
	Applied       uint64
	Log           LogEnd    // the end of its log, which older versions omit
	State         StateHash // the state hash after its last applied entry
	FsyncP99      time.Duration
	FsyncNow      time.Duration // the median duration of its last few writes, which older versions omit
	DiskLow       bool
	CopiesHistory bool                     `json:",omitempty"`
	BacksUp       bool                     `json:",omitempty"` // it has a backup store
	Shared        map[string]string        `json:",omitempty"` // see cluster.Config.Shared
	Moved         map[raft.ServerID]string `json:",omitempty"` // see Roster.Moved
	// Undecided is set if this master is the leader and has found diverging states, none of which
	// has a quorum.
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
	Term    uint64
	Follows bool `json:",omitempty"` // the master is not the leader. Older versions omit the field.
}

// Fsync returns the current duration of the master's writes. For an older version, it returns the
// 99th percentile as an upper bound.
func (p *Pong) Fsync() time.Duration { return cmp.Or(p.FsyncNow, p.FsyncP99) }
