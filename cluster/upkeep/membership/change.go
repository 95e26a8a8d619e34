package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/consensus/transport"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
)

// The members are changed one at a time, by the leader, and each change names the
// configuration that it was decided on: what another one changed in between makes
// Raft refuse it.

const (
	// changeWithin bounds one change of the configuration in Raft.
	changeWithin = 10 * time.Second
)

// AddMember takes a master in, without a vote until it has caught up. Taking in a
// member again changes nothing. Errors: *NotLeaderError, ErrUncertain,
// ErrChangeInProgress, ErrMemberExists, ErrUnreachable, ErrCannotAdd, ErrWouldLoseQuorum.
func (k *Manager) AddMember(ctx context.Context, j Joiner) (Admission, error) {
	var out Admission
	err := k.change(func(rf *raft.Raft) error {
		found, err := k.dialBack(ctx, &j)
		if err != nil {
			return err
		}
		id := raft.ServerID(j.Name + "/" + j.Incarnation)
		conf := rf.GetConfiguration()
		index := conf.Index()
		present, rival, err := placeFor(k.atCurrentAddresses(conf.Configuration().Servers), id, j)
		if err == nil && !present {
			err = k.checkJoiner(found, id)
		}
		if err == nil && rival.ID != "" {
			index, err = k.ReplaceMember(ctx, rf, rival, index)
		}
		recordedThere := func(s raft.Server) bool { return s.ID != id && string(s.Address) == j.Raft }
		if err == nil && slices.ContainsFunc(rf.GetConfiguration().Configuration().Servers, recordedThere) {
			err = fmt.Errorf("%w: a member's move from %s is not recorded yet", fault.ErrChangeInProgress, j.Raft)
		}
		// Also for one that is present: no majority may have the entry that made it so yet.
		// A barrier would wait for that, too, but the library shows it to no state machine:
		// the table's applied index would stay behind the log until the next command.
		if err == nil {
			err = k.awaitChange(rf.AddNonvoter(id, raft.ServerAddress(j.Raft), index, changeWithin))
		}
		if err != nil {
			return fmt.Errorf("add %s: %w", j.Name, err)
		}
		if !present {
			k.Log.Info("member added", slog.String("peer", string(id)), slog.String("raft", j.Raft))
		}
		out = k.admission(rf, id)
		return nil
	})
	return out, err
}

// atCurrentAddresses returns the members with the addresses at which they are reached. The configuration can have
// older ones: see recordAddresses.
func (k *Manager) atCurrentAddresses(servers []raft.Server) []raft.Server {
	servers = slices.Clone(servers)
	for i, s := range servers {
		addr := k.Port.AddrOf(peers.Endpoint(s))
		if s.ID == k.Peers.Self {
			addr = k.Self.Raft
		}
		servers[i].Address = raft.ServerAddress(addr)
	}
	return servers
}

// change runs f while this node leads and no other change of the members is under way.
func (k *Manager) change(f func(*raft.Raft) error) error {
	rf := k.Replica.Raft()
	if l, _ := k.Leader.Get(); rf == nil || !l.Self {
		return k.Replica.NotLeader()
	}
	if !k.changing.TryLock() {
		return fault.ErrChangeInProgress
	}
	defer k.recordsDue.Notify() // after the change: recordLock is one, too
	defer k.changing.Unlock()
	return f(rf)
}

// dialBack dials the joiner back: a member that the leader cannot reach would only cost
// the majority. It fills in the incarnation where the caller does not know it.
func (k *Manager) dialBack(ctx context.Context, j *Joiner) (peers.Identity, error) {
	ctx, cancel := context.WithTimeout(ctx, peers.JoinerProbeTimeout)
	defer cancel()
	a, err := k.Peers.Identify(ctx, j.Raft)
	switch {
	case errors.Is(err, transport.ErrClosed), errors.Is(err, transport.ErrIsolated): // ours: it says nothing of the joiner
		return a, leader.ErrStopped
	case err != nil:
		return a, fmt.Errorf("%w: %s at %s: %w", fault.ErrUnreachable, j.Name, j.Raft, err)
	case a.Name != j.Name || j.Incarnation != "" && a.Incarnation != j.Incarnation:
		return a, fmt.Errorf("%w: %s/%s answers at %s, not %s/%s", fault.ErrCannotAdd, a.Name, a.Incarnation, j.Raft, j.Name, j.Incarnation)
	case a.ClusterID != "" && a.ClusterID != k.Dir.Identity().ClusterID:
		return a, fmt.Errorf("%w: %s belongs to cluster %s, this is %s", fault.ErrCannotAdd, j.Name, a.ClusterID, k.Dir.Identity().ClusterID)
	}
	j.Incarnation = a.Incarnation
	return a, nil
}

// placeFor looks where a joiner would stand among the members: it is present already,
// or takes the place of a rival of its name.
func placeFor(servers []raft.Server, id raft.ServerID, j Joiner) (present bool, rival raft.Server, err error) {
	for _, s := range servers {
		same := peers.NameOf(s.ID) == j.Name
		switch {
		case s.ID == id && string(s.Address) == j.Raft:
			return true, raft.Server{}, nil
		case s.ID == id:
			return false, rival, fmt.Errorf("%w: %s is a member at %s, not at %s", fault.ErrMemberExists, s.ID, s.Address, j.Raft)
		case same && !j.Replace:
			return false, rival, fmt.Errorf("%w: %s is %s@%s, incarnation %s", fault.ErrMemberExists, j.Name, j.Name, s.Address, peers.IncarnationOf(string(s.ID)))
		case same:
			rival = s
		case string(s.Address) == j.Raft:
			return false, rival, fmt.Errorf("%w: %s is %s", fault.ErrMemberExists, j.Raft, s.ID)
		case s.Suffrage != raft.Voter:
			err = fmt.Errorf("%w: %s is not a voter yet", fault.ErrChangeInProgress, s.ID)
		}
	}
	return false, rival, err
}

// checkJoiner looks at what a new member says of itself.
func (k *Manager) checkJoiner(a peers.Identity, id raft.ServerID) error {
	if a.ClusterID != "" {
		return fmt.Errorf("%w: %s has the data of a removed member: empty its data directory", fault.ErrCannotAdd, id)
	}
	var err error
	k.State.View(func(m *fsm.Machine) { err = checkLevelAndAddress(m, a) })
	return err
}

// checkLevelAndAddress rejects a new member that does not support the cluster's feature level, or that has
// another member's gRPC address.
func checkLevelAndAddress(m *fsm.Machine, a peers.Identity) error {
	if level := m.FeatureLevel(); a.Level < uint32(level) {
		return fmt.Errorf("%w: its version supports feature level %d, but the cluster is at %d: upgrade it", fault.ErrCannotAdd, a.Level, level)
	}
	for r := range m.Members() {
		if a.GRPC != "" && r.GetGrpc() == a.GRPC && r.GetName() != a.Name {
			return fmt.Errorf("%w: gRPC address %s is %s's", fault.ErrMemberExists, a.GRPC, r.GetName())
		}
	}
	return nil
}

// ReplaceMember removes the member whose place another incarnation takes, unless it is
// alive, and returns the index of the new configuration.
func (k *Manager) ReplaceMember(ctx context.Context, rf *raft.Raft, old raft.Server, index uint64) (uint64, error) {
	ping, cancel := context.WithTimeout(ctx, peers.MemberTimeout)
	err := k.Peers.Ping(ping, old)
	cancel()
	if err == nil {
		return 0, fmt.Errorf("%w: %s is alive at %s", fault.ErrMemberExists, old.ID, old.Address)
	}
	if err := ctx.Err(); err != nil { // the caller gave up, which says nothing about the member
		return 0, err
	}
	if err := k.CheckQuorumWithout(ctx, rf, old); err != nil {
		return 0, err
	}
	f := rf.RemoveServer(old.ID, index, changeWithin)
	if err := k.awaitChange(f); err != nil {
		return 0, err
	}
	k.Log.Warn("member replaced, its data is lost", slog.String("peer", string(old.ID)))
	return f.Index(), nil
}

// RemoveMember removes a member. A leader that removes itself hands leadership over
// first, and the next one does it. Errors: *NotLeaderError, ErrUncertain,
// ErrChangeInProgress, ErrNoMember, ErrNoSuccessor, ErrWouldLoseQuorum.
func (k *Manager) RemoveMember(ctx context.Context, name string) error {
	return k.removeMember(ctx, name, false)
}

// ForceRemoveMember is RemoveMember even while another master is copying history.
func (k *Manager) ForceRemoveMember(ctx context.Context, name string) error {
	return k.removeMember(ctx, name, true)
}

func (k *Manager) removeMember(ctx context.Context, name string, force bool) error {
	return k.change(func(rf *raft.Raft) error {
		conf := rf.GetConfiguration()
		servers := conf.Configuration().Servers
		i := slices.IndexFunc(servers, func(s raft.Server) bool { return peers.NameOf(s.ID) == name })
		if i < 0 {
			return fmt.Errorf("remove %s: %w", name, fault.ErrNoMember)
		}
		err := k.CheckQuorumWithout(ctx, rf, servers[i])
		if err == nil && !force {
			err = k.checkHistoryWithout(ctx, servers[i])
		}
		if err != nil {
			return fmt.Errorf("remove %s: %w", name, err)
		}
		if servers[i].ID == k.Peers.Self {
			if err := k.Handover.TransferLeadership(ctx, ""); err != nil {
				return fmt.Errorf("remove %s: %w", name, err)
			}
			k.Handover.AwaitNewLeader(ctx)
			return k.Replica.NotLeader()
		}
		if err := k.awaitChange(rf.RemoveServer(servers[i].ID, conf.Index(), changeWithin)); err != nil {
			return fmt.Errorf("remove %s: %w", name, err)
		}
		k.Log.Info("member removed", slog.String("peer", string(servers[i].ID)))
		return nil
	})
}

// CheckQuorumWithout returns nil if the cluster can do without a member: of the voters
// that are left, a majority answers now.
func (k *Manager) CheckQuorumWithout(ctx context.Context, rf *raft.Raft, who raft.Server) error {
	if who.Suffrage != raft.Voter {
		return nil
	}
	got := k.Peers.RollCall(ctx, peers.MemberTimeout, func(got peers.Responses) bool { return k.quorumAmong(got, rf, who) == nil })
	return k.quorumAmong(got, rf, who)
}

// quorumAmong returns ErrWouldLoseQuorum unless a majority of the voters other than who is running and has responded.
func (k *Manager) quorumAmong(got peers.Responses, rf *raft.Raft, who raft.Server) error {
	var silent []string
	left := 0
	for _, s := range peers.Voters(rf) {
		if s.ID == who.ID {
			continue
		}
		left++
		if s.ID != k.Peers.Self && !got[s.ID].Running {
			silent = append(silent, peers.NameOf(s.ID))
		}
	}
	switch {
	case left == 0:
		return fmt.Errorf("%w: %s is its last voter", fault.ErrWouldLoseQuorum, peers.NameOf(who.ID))
	case left-len(silent) < left/2+1:
		return fmt.Errorf("%w: of the %d voters left, %v would not answer", fault.ErrWouldLoseQuorum, left, silent)
	}
	return nil
}

// awaitChange waits for a change of the configuration and says what became of it.
func (k *Manager) awaitChange(f raft.Future) error {
	ctx, cancel := context.WithTimeout(k.ctx, 2*changeWithin)
	defer cancel()
	switch err := await.Future(ctx, f); {
	case err == nil:
		return nil
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return k.Replica.NotLeader()
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return fmt.Errorf("%w: %w", fault.ErrChangeInProgress, err)
	case errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, raft.ErrRaftShutdown), ctx.Err() != nil:
		return fmt.Errorf("%w: %w", leader.ErrUncertain, err)
	default: // the configuration is another one by now
		return fmt.Errorf("%w: %w", fault.ErrChangeInProgress, err)
	}
}

func (k *Manager) admission(rf *raft.Raft, id raft.ServerID) Admission {
	a := Admission{ClusterID: k.Dir.Identity().ClusterID, ServerID: string(id), Lock: k.presentLock()}
	for _, s := range rf.GetConfiguration().Configuration().Servers {
		a.Members = append(a.Members, Member{
			Name: peers.NameOf(s.ID), ServerID: string(s.ID), Raft: string(s.Address), Voter: s.Suffrage == raft.Voter,
		})
	}
	return a
}

// checkHistoryWithout returns ErrChangeInProgress if a master other than who is still copying history. It gives
// a copy that is nearly done a moment.
func (k *Manager) checkHistoryWithout(ctx context.Context, who raft.Server) error {
	for began := time.Now(); ; {
		k.Peers.PingAll(ctx, peers.OptionalTimeout)
		servers := k.Peers.Servers()
		i := slices.IndexFunc(servers, func(s raft.Server) bool {
			seen, _ := k.Peers.LastState(s.ID) // one that has gone down meanwhile has not finished either
			return s.ID != who.ID && (seen.CopiesHistory || s.ID == k.Peers.Self && k.CopiesHistory())
		})
		if i < 0 {
			return nil
		}
		if time.Since(began) >= peers.JoinerProbeTimeout || !await.Sleep(ctx, promoteSoon) {
			return fmt.Errorf("%w: %s is still copying the archive, stored output and events: wait until the cluster is healthy, or force the removal",
				fault.ErrChangeInProgress, peers.NameOf(servers[i].ID))
		}
	}
}
