package peers

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/store/datadir"
)

// LogEnd is the position of a log's last entry. Raft compares logs by it, and a master can only win
// the votes of masters whose LogEnd is not greater.
type LogEnd struct{ Term, Index uint64 }

// Compare returns a positive number if e is the later position, as cmp.Compare does.
func (e LogEnd) Compare(o LogEnd) int {
	return cmp.Or(cmp.Compare(e.Term, o.Term), cmp.Compare(e.Index, o.Index))
}

// EndOfLog returns the end of this node's log, or of its newest snapshot if that is later.
func EndOfLog(r *raft.Raft) LogEnd {
	stats := r.Stats()
	end := LogEnd{Term: parseStat(stats["last_log_term"]), Index: parseStat(stats["last_log_index"])}
	if s := snapshotEnd(stats); s.Index > end.Index {
		return s
	}
	return end
}

// NewestSnapshot returns the position of the last entry in the newest snapshot.
func NewestSnapshot(r *raft.Raft) LogEnd { return snapshotEnd(r.Stats()) }

func snapshotEnd(stats map[string]string) LogEnd {
	return LogEnd{Term: parseStat(stats["last_snapshot_term"]), Index: parseStat(stats["last_snapshot_index"])}
}

// parseStat parses a number from Raft's Stats, which is always well-formed.
func parseStat(s string) uint64 {
	n, _ := strconv.ParseUint(s, 10, 64)
	return n
}

// LastLogIndex returns the index that Raft considers the last one in its log, ignoring snapshots.
func LastLogIndex(r *raft.Raft) uint64 { return parseStat(r.Stats()["last_log_index"]) }

// Voters returns the members that have a vote.
func Voters(r *raft.Raft) []raft.Server {
	all := r.GetConfiguration().Configuration().Servers
	return slices.DeleteFunc(slices.Clone(all), func(s raft.Server) bool { return s.Suffrage != raft.Voter })
}

// InitialConfiguration returns the Raft configuration that every master of a cluster begins with.
func InitialConfiguration(s datadir.State) raft.Configuration {
	var c raft.Configuration
	for _, p := range s.Peers {
		c.Servers = append(c.Servers, raft.Server{
			Suffrage: raft.Voter, ID: raft.ServerID(p.ServerID()), Address: raft.ServerAddress(p.Raft),
		})
	}
	return c
}

// IncarnationOf returns the incarnation in a server id of the form name/incarnation.
func IncarnationOf(id string) string {
	_, incarnation, _ := strings.Cut(id, "/")
	return incarnation
}

// NameOf returns the name in a server id of the form name/incarnation.
func NameOf(id raft.ServerID) string {
	name, _, _ := strings.Cut(string(id), "/")
	return name
}
