package handover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/fault"
)

const (
	// maxSuccessorLag is how many entries a follower may be missing when a handover to it starts.
	// It can receive that many within a fraction of a second, during which the leader accepts no
	// new entries.
	maxSuccessorLag = 1024
)

// successor is a voter that could become the leader.
type successor struct {
	raft.Server
	lag      uint64 // number of the leader's entries that the voter is missing
	diskLow  bool
	diskSlow bool
}

// diskRank ranks a successor's disk. Lower is better.
func (s successor) diskRank() int {
	switch {
	case s.diskLow:
		return 2
	case s.diskSlow:
		return 1
	}
	return 0
}

// findSuccessors returns the voters that can take over now, which are those that respond and have
// nearly the whole log. If to is not empty, it considers only that member. The result is ordered by
// preference: free disk space first, then a fast disk, then the smallest lag, then member order. It
// is not empty unless there is an error.
func (t *Transferrer) findSuccessors(ctx context.Context, rf *raft.Raft, to string) ([]raft.Server, error) {
	// Read the end of the log before pinging the voters. Otherwise a voter that responds early
	// would seem to be missing the entries that were appended after its response.
	end := peers.EndOfLog(rf)
	// Wait only about one election timeout, because a voter that responds more slowly would also
	// make the handover itself time out.
	responses := t.Peers.RollCall(ctx, max(peers.OptionalTimeout, t.Heartbeat), func(responses peers.Responses) bool {
		_, err := t.selectSuccessors(responses, end, rf, to)
		return !errors.Is(err, fault.ErrNoSuccessor)
	})
	return t.selectSuccessors(responses, end, rf, to)
}

func (t *Transferrer) selectSuccessors(responses peers.Responses, end peers.LogEnd, rf *raft.Raft, to string) ([]raft.Server, error) {
	var eligible []successor
	var problems []error
	named := false
	for _, s := range peers.Voters(rf) {
		if s.ID == t.Peers.Self || (to != "" && peers.NameOf(s.ID) != to) {
			continue
		}
		named = true
		status := responses[s.ID]
		lag := logLag(end, status)
		switch {
		case !status.Running:
			problems = append(problems, fmt.Errorf("%s does not respond", peers.NameOf(s.ID)))
		case lag > maxSuccessorLag:
			problems = append(problems, fmt.Errorf("%s is missing %d entries", peers.NameOf(s.ID), lag))
		case to == "" && status.DiskLow && t.Disk.Low():
			problems = append(problems, fmt.Errorf("%s is short of disk space, too", peers.NameOf(s.ID)))
		default:
			eligible = append(eligible, successor{s, lag, status.DiskLow, status.Fsync() > slowFsyncThreshold})
		}
	}
	switch {
	case to != "" && !named:
		return nil, fmt.Errorf("%w: %q", fault.ErrNoMember, to)
	case len(eligible)+len(problems) == 0: // there are no other voters
		return nil, fault.ErrNoSuccessor
	case len(eligible) == 0:
		return nil, fmt.Errorf("%w: %w", fault.ErrNoSuccessor, errors.Join(problems...))
	}
	return rankSuccessors(eligible), nil
}

func rankSuccessors(eligible []successor) []raft.Server {
	slices.SortStableFunc(eligible, func(a, b successor) int {
		return cmp.Or(cmp.Compare(a.diskRank(), b.diskRank()), cmp.Compare(a.lag, b.lag))
	})
	out := make([]raft.Server, len(eligible))
	for i, s := range eligible {
		out[i] = s.Server
	}
	return out
}

// logLag returns how many of this master's log entries a peer is missing, according to the peer's
// status. end is this master's last entry. The result is at least
// 1 if the peer's log is less up to date.
func logLag(end peers.LogEnd, status peers.State) uint64 {
	if status.Log.Compare(end) >= 0 {
		return 0
	}
	return max(1, end.Index-min(end.Index, status.Log.Index))
}
