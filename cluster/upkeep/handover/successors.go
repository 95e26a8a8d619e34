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
	// nearlyWhole is how many entries a follower may lack when a hand-over to it begins:
	// it gets them within a fraction of a second, in which no new ones are taken.
	nearlyWhole = 1024
)

// successor is a voter that could lead, and how it is.
type successor struct {
	raft.Server
	lacks    uint64 // entries of this master's log
	diskLow  bool
	diskSlow bool
}

// handicap ranks a successor's disk: 0 is the best.
func (s successor) handicap() int {
	switch {
	case s.diskLow:
		return 2
	case s.diskSlow:
		return 1
	}
	return 0
}

// successors returns the voters that leadership can go to now, the best first: those that
// answer and have nearly the whole log, rather with space on their disks, then rather with
// fast disks, then by what they lack and by member order. There is at least one if there is no error.
func (h *Transferrer) successors(ctx context.Context, rf *raft.Raft, to string) ([]raft.Server, error) {
	end := peers.EndOfLog(rf) // before the roll call, or an early response would seem to lag
	// A voter that needs more than an election timeout to respond would fail in handOver.
	got := h.Peers.RollCall(ctx, max(peers.OptionalTimeout, h.Heartbeat), func(got peers.Responses) bool {
		_, err := h.successorsAmong(got, end, rf, to)
		return !errors.Is(err, fault.ErrNoSuccessor)
	})
	return h.successorsAmong(got, end, rf, to)
}

func (h *Transferrer) successorsAmong(got peers.Responses, end peers.LogEnd, rf *raft.Raft, to string) ([]raft.Server, error) {
	var able []successor
	var problems []error
	named := false
	for _, s := range peers.Voters(rf) {
		if s.ID == h.Peers.Self || to != "" && peers.NameOf(s.ID) != to {
			continue
		}
		named = true
		seen := got[s.ID]
		lacks := entriesLacked(end, h.Applier.Index(), seen)
		switch {
		case !seen.Running:
			problems = append(problems, fmt.Errorf("%s does not answer", peers.NameOf(s.ID)))
		case lacks > nearlyWhole:
			problems = append(problems, fmt.Errorf("%s lacks %d entries", peers.NameOf(s.ID), lacks))
		case to == "" && seen.DiskLow && h.Disk.Low():
			problems = append(problems, fmt.Errorf("%s is short of disk space, too", peers.NameOf(s.ID)))
		default:
			able = append(able, successor{s, lacks, seen.DiskLow, seen.Fsync() > slowFsync})
		}
	}
	switch {
	case to != "" && !named:
		return nil, fmt.Errorf("%w: %q", fault.ErrNoMember, to)
	case len(able)+len(problems) == 0: // this master is alone
		return nil, fault.ErrNoSuccessor
	case len(able) == 0:
		return nil, fmt.Errorf("%w: %w", fault.ErrNoSuccessor, errors.Join(problems...))
	}
	return inOrder(able), nil
}

func inOrder(able []successor) []raft.Server {
	slices.SortStableFunc(able, func(a, b successor) int {
		return cmp.Or(cmp.Compare(a.handicap(), b.handicap()), cmp.Compare(a.lacks, b.lacks))
	})
	out := make([]raft.Server, len(able))
	for i, s := range able {
		out[i] = s.Server
	}
	return out
}

// entriesLacked returns how many entries another master lacks of a log that ends at end, and is applied up to
// applied: at least one if the logs differ.
func entriesLacked(end peers.LogEnd, applied uint64, seen peers.State) uint64 {
	if seen.Log == (peers.LogEnd{}) { // its version does not say: then what it has applied counts
		return applied - min(applied, seen.Applied)
	}
	if seen.Log.Compare(end) >= 0 {
		return 0
	}
	return max(1, end.Index-min(end.Index, seen.Log.Index))
}
