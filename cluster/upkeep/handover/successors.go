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
	// maxSuccessorLag is how many entries a follower may lack when a hand-over to it begins:
	// it gets them within a fraction of a second, in which no new ones are taken.
	maxSuccessorLag = 1024
)

// successor is a voter that could lead, and how it is.
type successor struct {
	raft.Server
	lag      uint64 // entries of this master's log
	diskLow  bool
	diskSlow bool
}

// diskRank ranks a successor's disk: 0 is the best.
func (s successor) diskRank() int {
	switch {
	case s.diskLow:
		return 2
	case s.diskSlow:
		return 1
	}
	return 0
}

// findSuccessors returns the voters that leadership can go to now, the best first: those that
// answer and have nearly the whole log, rather with space on their disks, then rather with
// fast disks, then by what they lack and by member order. There is at least one if there is no error.
func (t *Transferrer) findSuccessors(ctx context.Context, rf *raft.Raft, to string) ([]raft.Server, error) {
	end := peers.EndOfLog(rf) // before the roll call, or an early response would seem to lag
	// A voter that needs more than an election timeout to respond would fail in handOver.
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
		if s.ID == t.Peers.Self || to != "" && peers.NameOf(s.ID) != to {
			continue
		}
		named = true
		status := responses[s.ID]
		lag := logLag(end, t.Applier.Index(), status)
		switch {
		case !status.Running:
			problems = append(problems, fmt.Errorf("%s does not answer", peers.NameOf(s.ID)))
		case lag > maxSuccessorLag:
			problems = append(problems, fmt.Errorf("%s lacks %d entries", peers.NameOf(s.ID), lag))
		case to == "" && status.DiskLow && t.Disk.Low():
			problems = append(problems, fmt.Errorf("%s is short of disk space, too", peers.NameOf(s.ID)))
		default:
			eligible = append(eligible, successor{s, lag, status.DiskLow, status.Fsync() > slowFsyncThreshold})
		}
	}
	switch {
	case to != "" && !named:
		return nil, fmt.Errorf("%w: %q", fault.ErrNoMember, to)
	case len(eligible)+len(problems) == 0: // this master is alone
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

// logLag returns how many entries another master lacks of a log that ends at end, and is applied up to
// applied: at least one if the logs differ.
func logLag(end peers.LogEnd, applied uint64, status peers.State) uint64 {
	if status.Log == (peers.LogEnd{}) { // its version does not say: then what it has applied counts
		return applied - min(applied, status.Applied)
	}
	if status.Log.Compare(end) >= 0 {
		return 0
	}
	return max(1, end.Index-min(end.Index, status.Log.Index))
}
