package peers

import (
	"cmp"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/store/datadir"
)

// Replacement is what a master that has joined knows about the members that it may have come to replace.
type Replacement struct {
	Unheard []string // they have been down ever since it joined
	Before  int      // how many members there were before it did
}

// Peer is one line of the --peers list: a master's name and Raft address.
type Peer struct{ Name, Raft string }

// StateHash is the table's hash after an entry. Index 0: none.
type StateHash struct{ Index, Hash uint64 }

// The methods that masters call on each other.
const (
	MethodIdentify  = "identify"
	MethodPing      = "ping"
	MethodTerm      = "confirm-term"
	MethodReadIndex = "read-index"
	MethodServing   = "serving"
)

// Info is what a master says of itself.
type Info struct {
	Name    string
	Boot    string
	Version string
	Level   uint32 // newest feature level of its binary
	Raft    string
	GRPC    string
	HTTP    string
	Key     string `json:",omitempty"` // a name of its cluster key; "" without one
	Plain   bool   `json:",omitempty"` // it speaks plain text, too; only said with a key
	Strict  bool   `json:",omitempty"` // it would not, in a cluster that is not locked
}

// Identity answers identify: the only thing that a master without a cluster says.
type Identity struct {
	Info
	Incarnation string
	ClusterID   string         // "" before adoption
	Formed      []datadir.Peer // the adopted list
	Joined      bool           `json:",omitempty"` // Formed is the members at the time when it joined
	List        []Peer         // its --peers, by name
	// Heard is up to which entry it has heard others apply the log, by server id.
	Heard map[string]uint64 `json:",omitempty"`
}

// Pong answers ping.
type Pong struct {
	Info
	Wall          int64 // Unix nanoseconds
	Running       bool  // its Raft runs, and it has not just joined with nothing
	Term          uint64
	Serves        uint64 // the term in which it serves as the leader, 0: it does not
	Applied       uint64
	Log           LogEnd    // the end of its log; older versions do not say
	State         StateHash // the state hash after its last entry
	FsyncP99      time.Duration
	FsyncNow      time.Duration // the median of its last few writes; older versions do not say
	DiskLow       bool
	CopiesHistory bool                     `json:",omitempty"`
	BacksUp       bool                     `json:",omitempty"` // it has a backup store
	Shared        map[string]string        `json:",omitempty"` // see cluster.Config.Shared
	Moved         map[raft.ServerID]string `json:",omitempty"` // see Roster.Moved
	// Undecided: this master leads and sees tables that differ, and no majority.
	Undecided   bool
	Replacement *Replacement `json:",omitempty"`
	Stranger    bool         // the caller is no member, as far as this master knows
}

// Serving says that the caller serves as the leader of a term.
type Serving struct{ Term uint64 }

// TermQuery asks a master for its current term.
type TermQuery struct{ Term uint64 }

// TermResponse answers a TermQuery.
type TermResponse struct {
	Term    uint64
	Follows bool `json:",omitempty"` // it does not lead; older versions do not say
}

// Fsync returns how long a master's writes take now, or at most if it is of an older version.
func (p *Pong) Fsync() time.Duration { return cmp.Or(p.FsyncNow, p.FsyncP99) }
