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
	// configChangeTimeout bounds one change of the configuration in Raft.
	configChangeTimeout = 10 * time.Second
)

// AddMember takes a master in, without a vote until it has caught up. Taking in a
// member again changes nothing. Errors: *NotLeaderError, ErrUncertain,
// ErrChangeInProgress, ErrMemberExists, ErrUnreachable, ErrCannotAdd, ErrWouldLoseQuorum.
func (mgr *Manager) AddMember(ctx context.Context, j Joiner) (Admission, error) {
	var out Admission
	err := mgr.withChangeLock(func(rf *raft.Raft) error {
		identity, err := mgr.dialBack(ctx, &j)
		if err != nil {
			return err
		}
		id := raft.ServerID(j.Name + "/" + j.Incarnation)
		conf := rf.GetConfiguration()
		index := conf.Index()
		present, predecessor, err := findSeat(mgr.atCurrentAddresses(conf.Configuration().Servers), id, j)
		if err == nil && !present {
			err = mgr.checkJoiner(identity, id)
		}
		if err == nil && predecessor.ID != "" {
			index, err = mgr.ReplaceMember(ctx, rf, predecessor, index)
		}
		recordedThere := func(s raft.Server) bool { return s.ID != id && string(s.Address) == j.Raft }
		if err == nil && slices.ContainsFunc(rf.GetConfiguration().Configuration().Servers, recordedThere) {
			err = fmt.Errorf("%w: a member's move from %s is not recorded yet", fault.ErrChangeInProgress, j.Raft)
		}
		// Also for one that is present: no majority may have the entry that made it so yet.
		// A barrier would wait for that, too, but the library shows it to no state machine:
		// the table's applied index would stay behind the log until the next command.
		if err == nil {
			err = mgr.awaitChange(rf.AddNonvoter(id, raft.ServerAddress(j.Raft), index, configChangeTimeout))
		}
		if err != nil {
			return fmt.Errorf("add %s: %w", j.Name, err)
		}
		if !present {
			mgr.Log.Info("member added", slog.String("peer", string(id)), slog.String("raft", j.Raft))
		}
		out = mgr.buildAdmission(rf, id)
		return nil
	})
	return out, err
}

// atCurrentAddresses returns the members with the addresses at which they are reached. The configuration can have
// older ones: see updateAddresses.
func (mgr *Manager) atCurrentAddresses(servers []raft.Server) []raft.Server {
	servers = slices.Clone(servers)
	for i, s := range servers {
		addr := mgr.Port.AddrOf(peers.Endpoint(s))
		if s.ID == mgr.Peers.Self {
			addr = mgr.Self.Raft
		}
		servers[i].Address = raft.ServerAddress(addr)
	}
	return servers
}

// withChangeLock runs f while this node leads and no other change of the members is under way.
func (mgr *Manager) withChangeLock(f func(*raft.Raft) error) error {
	rf := mgr.Replica.Raft()
	if l, _ := mgr.Leader.Get(); rf == nil || !l.Self {
		return mgr.Replica.NotLeader()
	}
	if !mgr.changeMu.TryLock() {
		return fault.ErrChangeInProgress
	}
	defer mgr.recordsStale.Notify() // after the change: recordLock is one, too
	defer mgr.changeMu.Unlock()
	return f(rf)
}

// dialBack dials the joiner back: a member that the leader cannot reach would only cost
// the majority. It fills in the incarnation where the caller does not know it.
func (mgr *Manager) dialBack(ctx context.Context, j *Joiner) (peers.Identity, error) {
	ctx, cancel := context.WithTimeout(ctx, peers.JoinerProbeTimeout)
	defer cancel()
	a, err := mgr.Peers.Identify(ctx, j.Raft)
	switch {
	case errors.Is(err, transport.ErrClosed), errors.Is(err, transport.ErrIsolated): // ours: it says nothing of the joiner
		return a, leader.ErrStopped
	case err != nil:
		return a, fmt.Errorf("%w: %s at %s: %w", fault.ErrUnreachable, j.Name, j.Raft, err)
	case a.Name != j.Name || j.Incarnation != "" && a.Incarnation != j.Incarnation:
		return a, fmt.Errorf("%w: %s/%s answers at %s, not %s/%s", fault.ErrCannotAdd, a.Name, a.Incarnation, j.Raft, j.Name, j.Incarnation)
	case a.ClusterID != "" && a.ClusterID != mgr.Dir.Identity().ClusterID:
		return a, fmt.Errorf("%w: %s belongs to cluster %s, this is %s", fault.ErrCannotAdd, j.Name, a.ClusterID, mgr.Dir.Identity().ClusterID)
	}
	j.Incarnation = a.Incarnation
	return a, nil
}

// findSeat looks where a joiner would stand among the members: it is present already,
// or takes the place of a rival of its name.
func findSeat(servers []raft.Server, id raft.ServerID, j Joiner) (present bool, predecessor raft.Server, err error) {
	for _, s := range servers {
		same := peers.NameOf(s.ID) == j.Name
		switch {
		case s.ID == id && string(s.Address) == j.Raft:
			return true, raft.Server{}, nil
		case s.ID == id:
			return false, predecessor, fmt.Errorf("%w: %s is a member at %s, not at %s", fault.ErrMemberExists, s.ID, s.Address, j.Raft)
		case same && !j.Replace:
			return false, predecessor, fmt.Errorf("%w: %s is %s@%s, incarnation %s", fault.ErrMemberExists, j.Name, j.Name, s.Address, peers.IncarnationOf(string(s.ID)))
		case same:
			predecessor = s
		case string(s.Address) == j.Raft:
			return false, predecessor, fmt.Errorf("%w: %s is %s", fault.ErrMemberExists, j.Raft, s.ID)
		case s.Suffrage != raft.Voter:
			err = fmt.Errorf("%w: %s is not a voter yet", fault.ErrChangeInProgress, s.ID)
		}
	}
	return false, predecessor, err
}

// checkJoiner looks at what a new member says of itself.
func (mgr *Manager) checkJoiner(a peers.Identity, id raft.ServerID) error {
	if a.ClusterID != "" {
		return fmt.Errorf("%w: %s has the data of a removed member: empty its data directory", fault.ErrCannotAdd, id)
	}
	var err error
	mgr.State.View(func(m *fsm.Machine) { err = checkLevelAndAddress(m, a) })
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
func (mgr *Manager) ReplaceMember(ctx context.Context, rf *raft.Raft, old raft.Server, index uint64) (uint64, error) {
	pingCtx, cancel := context.WithTimeout(ctx, peers.MemberTimeout)
	err := mgr.Peers.Ping(pingCtx, old)
	cancel()
	if err == nil {
		return 0, fmt.Errorf("%w: %s is alive at %s", fault.ErrMemberExists, old.ID, old.Address)
	}
	if err := ctx.Err(); err != nil { // the caller gave up, which says nothing about the member
		return 0, err
	}
	if err := mgr.CheckQuorumWithout(ctx, rf, old); err != nil {
		return 0, err
	}
	f := rf.RemoveServer(old.ID, index, configChangeTimeout)
	if err := mgr.awaitChange(f); err != nil {
		return 0, err
	}
	mgr.Log.Warn("member replaced, its data is lost", slog.String("peer", string(old.ID)))
	return f.Index(), nil
}

// RemoveMember removes a member. A leader that removes itself hands leadership over
// first, and the next one does it. Errors: *NotLeaderError, ErrUncertain,
// ErrChangeInProgress, ErrNoMember, ErrNoSuccessor, ErrWouldLoseQuorum.
func (mgr *Manager) RemoveMember(ctx context.Context, name string) error {
	return mgr.removeMember(ctx, name, false)
}

// ForceRemoveMember is RemoveMember even while another master is copying history.
func (mgr *Manager) ForceRemoveMember(ctx context.Context, name string) error {
	return mgr.removeMember(ctx, name, true)
}

func (mgr *Manager) removeMember(ctx context.Context, name string, force bool) error {
	return mgr.withChangeLock(func(rf *raft.Raft) error {
		conf := rf.GetConfiguration()
		servers := conf.Configuration().Servers
		i := slices.IndexFunc(servers, func(s raft.Server) bool { return peers.NameOf(s.ID) == name })
		if i < 0 {
			return fmt.Errorf("remove %s: %w", name, fault.ErrNoMember)
		}
		err := mgr.CheckQuorumWithout(ctx, rf, servers[i])
		if err == nil && !force {
			err = mgr.checkHistoryWithout(ctx, servers[i])
		}
		if err != nil {
			return fmt.Errorf("remove %s: %w", name, err)
		}
		if servers[i].ID == mgr.Peers.Self {
			if err := mgr.Handover.TransferLeadership(ctx, ""); err != nil {
				return fmt.Errorf("remove %s: %w", name, err)
			}
			mgr.Handover.AwaitNewLeader(ctx)
			return mgr.Replica.NotLeader()
		}
		if err := mgr.awaitChange(rf.RemoveServer(servers[i].ID, conf.Index(), configChangeTimeout)); err != nil {
			return fmt.Errorf("remove %s: %w", name, err)
		}
		mgr.Log.Info("member removed", slog.String("peer", string(servers[i].ID)))
		return nil
	})
}

// CheckQuorumWithout returns nil if the cluster can do without a member: of the voters
// that are left, a majority answers now.
func (mgr *Manager) CheckQuorumWithout(ctx context.Context, rf *raft.Raft, leaving raft.Server) error {
	if leaving.Suffrage != raft.Voter {
		return nil
	}
	responses := mgr.Peers.RollCall(ctx, peers.MemberTimeout, func(responses peers.Responses) bool { return mgr.checkRemainingQuorum(responses, rf, leaving) == nil })
	return mgr.checkRemainingQuorum(responses, rf, leaving)
}

// checkRemainingQuorum returns ErrWouldLoseQuorum unless a majority of the voters other than who is running and has responded.
func (mgr *Manager) checkRemainingQuorum(responses peers.Responses, rf *raft.Raft, leaving raft.Server) error {
	var unresponsive []string
	remaining := 0
	for _, s := range peers.Voters(rf) {
		if s.ID == leaving.ID {
			continue
		}
		remaining++
		if s.ID != mgr.Peers.Self && !responses[s.ID].Running {
			unresponsive = append(unresponsive, peers.NameOf(s.ID))
		}
	}
	switch {
	case remaining == 0:
		return fmt.Errorf("%w: %s is its last voter", fault.ErrWouldLoseQuorum, peers.NameOf(leaving.ID))
	case remaining-len(unresponsive) < remaining/2+1:
		return fmt.Errorf("%w: of the %d voters left, %v would not answer", fault.ErrWouldLoseQuorum, remaining, unresponsive)
	}
	return nil
}

// awaitChange waits for a change of the configuration and says what became of it.
func (mgr *Manager) awaitChange(f raft.Future) error {
	ctx, cancel := context.WithTimeout(mgr.ctx, 2*configChangeTimeout)
	defer cancel()
	switch err := await.Future(ctx, f); {
	case err == nil:
		return nil
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return mgr.Replica.NotLeader()
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return fmt.Errorf("%w: %w", fault.ErrChangeInProgress, err)
	case errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, raft.ErrRaftShutdown), ctx.Err() != nil:
		return fmt.Errorf("%w: %w", leader.ErrUncertain, err)
	default: // the configuration is another one by now
		return fmt.Errorf("%w: %w", fault.ErrChangeInProgress, err)
	}
}

func (mgr *Manager) buildAdmission(rf *raft.Raft, id raft.ServerID) Admission {
	a := Admission{ClusterID: mgr.Dir.Identity().ClusterID, ServerID: string(id), Lock: mgr.currentLock()}
	for _, s := range rf.GetConfiguration().Configuration().Servers {
		a.Members = append(a.Members, Member{
			Name: peers.NameOf(s.ID), ServerID: string(s.ID), Raft: string(s.Address), Voter: s.Suffrage == raft.Voter,
		})
	}
	return a
}

// checkHistoryWithout returns ErrChangeInProgress if a master other than who is still copying history. It gives
// a copy that is nearly done a moment.
func (mgr *Manager) checkHistoryWithout(ctx context.Context, leaving raft.Server) error {
	for start := time.Now(); ; {
		mgr.Peers.PingAll(ctx, peers.OptionalTimeout)
		servers := mgr.Peers.Servers()
		i := slices.IndexFunc(servers, func(s raft.Server) bool {
			status, _ := mgr.Peers.LastState(s.ID) // one that has gone down meanwhile has not finished either
			return s.ID != leaving.ID && (status.CopiesHistory || s.ID == mgr.Peers.Self && mgr.CopiesHistory())
		})
		if i < 0 {
			return nil
		}
		if time.Since(start) >= peers.JoinerProbeTimeout || !await.Sleep(ctx, catchUpPollInterval) {
			return fmt.Errorf("%w: %s is still copying the archive, stored output and events: wait until the cluster is healthy, or force the removal",
				fault.ErrChangeInProgress, peers.NameOf(servers[i].ID))
		}
	}
}
