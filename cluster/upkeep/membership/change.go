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

// The leader makes one membership change at a time. Each change carries the index of the
// configuration that it is based on, so Raft rejects it if the configuration has changed in
// between.

const (
	// configChangeTimeout limits one change of the Raft configuration.
	configChangeTimeout = 10 * time.Second
)

// AddMember adds a master as a non-voter, which is promoted once it has caught up. Adding an
// existing member again changes nothing. The errors are *NotLeaderError, ErrUncertain,
// ErrChangeInProgress, ErrMemberExists, ErrUnreachable, ErrCannotAdd and ErrWouldLoseQuorum.
func (mgr *Coordinator) AddMember(ctx context.Context, j Joiner) (Admission, error) {
	var out Admission
	err := mgr.withChangeLock(func(rf *raft.Raft) error {
		identity, err := mgr.dialBack(ctx, &j)
		if err != nil {
			return err
		}
		id := raft.ServerID(j.Name + "/" + j.Incarnation)
		conf := rf.GetConfiguration()
		index := conf.Index()
		present, predecessor, err := matchJoinerToMembers(mgr.atCurrentAddresses(conf.Configuration().Servers), id, j)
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
		// Add the member even if it is already present, in order to wait until the entry that first
		// added it is committed. raft.Barrier would also wait for that. But Raft does not pass
		// barrier entries to the state machine, so the applied index would stay behind the log
		// until the next command.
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

// atCurrentAddresses returns a copy of servers with the addresses at which they are currently
// reached. The configuration may have older addresses (see updateAddresses).
func (mgr *Coordinator) atCurrentAddresses(servers []raft.Server) []raft.Server {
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

// withChangeLock runs f with the lock for membership changes held. It fails if this master is not
// the leader, or if another change is in progress.
func (mgr *Coordinator) withChangeLock(f func(*raft.Raft) error) error {
	rf := mgr.Replica.Raft()
	if l, _ := mgr.Leader.Get(); rf == nil || !l.Self {
		return mgr.Replica.NotLeader()
	}
	if !mgr.changeMu.TryLock() {
		return fault.ErrChangeInProgress
	}
	// Wake recordMembers only after changeMu is unlocked, because it calls recordLock, which also
	// needs changeMu.
	defer mgr.recordsStale.Notify()
	defer mgr.changeMu.Unlock()
	return f(rf)
}

// dialBack connects to the joiner and verifies its identity, because a member that the leader
// cannot reach would only make a quorum harder to reach. It fills in j.Incarnation if that is
// empty.
func (mgr *Coordinator) dialBack(ctx context.Context, j *Joiner) (peers.Identity, error) {
	ctx, cancel := context.WithTimeout(ctx, peers.JoinerProbeTimeout)
	defer cancel()
	a, err := mgr.Peers.Identify(ctx, j.Raft)
	switch {
	case errors.Is(err, transport.ErrClosed), errors.Is(err, transport.ErrIsolated): // a failure of this master, not of the joiner
		return a, leader.ErrStopped
	case err != nil:
		return a, fmt.Errorf("%w: %s at %s: %w", fault.ErrUnreachable, j.Name, j.Raft, err)
	case a.Name != j.Name || (j.Incarnation != "" && a.Incarnation != j.Incarnation):
		return a, fmt.Errorf("%w: %s/%s answers at %s, not %s/%s", fault.ErrCannotAdd, a.Name, a.Incarnation, j.Raft, j.Name, j.Incarnation)
	case a.ClusterID != "" && a.ClusterID != mgr.Dir.Identity().ClusterID:
		return a, fmt.Errorf("%w: %s belongs to cluster %s, this is %s", fault.ErrCannotAdd, j.Name, a.ClusterID, mgr.Dir.Identity().ClusterID)
	}
	j.Incarnation = a.Incarnation
	return a, nil
}

// matchJoinerToMembers checks a joiner against the current members. It reports whether the joiner is already a
// member, and otherwise returns the member of the same name that it replaces, if any. It fails if
// the name or the address is taken, or if another member is not yet a voter.
func matchJoinerToMembers(servers []raft.Server, id raft.ServerID, j Joiner) (present bool, predecessor raft.Server, err error) {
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

// checkJoiner validates the identity that a new member has reported.
func (mgr *Coordinator) checkJoiner(a peers.Identity, id raft.ServerID) error {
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

// ReplaceMember removes the member old, because a master with the same name and a new data
// directory is joining in its place. It returns the index of the new configuration. It fails if the
// old member is still alive.
func (mgr *Coordinator) ReplaceMember(ctx context.Context, rf *raft.Raft, old raft.Server, index uint64) (uint64, error) {
	pingCtx, cancel := context.WithTimeout(ctx, peers.MemberTimeout)
	err := mgr.Peers.Ping(pingCtx, old)
	cancel()
	if err == nil {
		return 0, fmt.Errorf("%w: %s is alive at %s", fault.ErrMemberExists, old.ID, old.Address)
	}
	if err := ctx.Err(); err != nil { // the caller has cancelled, so the failed ping proves nothing
		return 0, err
	}
	if err := mgr.CheckQuorumWithout(ctx, rf, old); err != nil {
		return 0, err
	}
	f := rf.RemoveServer(old.ID, index, configChangeTimeout)
	if err := mgr.awaitChange(f); err != nil {
		return 0, err
	}
	mgr.Log.Warn("removed the old member of a master that rejoins with an empty data directory", slog.String("peer", string(old.ID)))
	return f.Index(), nil
}

// RemoveMember removes a member. To remove itself, the leader hands leadership over and returns
// *NotLeaderError, so that the caller retries with the next leader. The other errors are
// ErrUncertain, ErrChangeInProgress, ErrNoMember, ErrNoSuccessor and ErrWouldLoseQuorum.
func (mgr *Coordinator) RemoveMember(ctx context.Context, name string) error {
	return mgr.removeMember(ctx, name, false)
}

// ForceRemoveMember is like RemoveMember, but proceeds even while another master is copying
// history.
func (mgr *Coordinator) ForceRemoveMember(ctx context.Context, name string) error {
	return mgr.removeMember(ctx, name, true)
}

func (mgr *Coordinator) removeMember(ctx context.Context, name string, force bool) error {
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

// CheckQuorumWithout returns nil if the cluster keeps its quorum without a member, that is, if a
// majority of the remaining voters responds now.
func (mgr *Coordinator) CheckQuorumWithout(ctx context.Context, rf *raft.Raft, leaving raft.Server) error {
	if leaving.Suffrage != raft.Voter {
		return nil
	}
	responses := mgr.Peers.RollCall(ctx, peers.MemberTimeout, func(responses peers.Responses) bool { return mgr.checkRemainingQuorum(responses, rf, leaving) == nil })
	return mgr.checkRemainingQuorum(responses, rf, leaving)
}

// checkRemainingQuorum returns ErrWouldLoseQuorum unless a majority of the voters other than
// leaving is running and has responded.
func (mgr *Coordinator) checkRemainingQuorum(responses peers.Responses, rf *raft.Raft, leaving raft.Server) error {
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
		return fmt.Errorf("%w: of the %d remaining voters, %v do not respond", fault.ErrWouldLoseQuorum, remaining, unresponsive)
	}
	return nil
}

// awaitChange waits for a change of the configuration, and translates Raft's error.
func (mgr *Coordinator) awaitChange(f raft.Future) error {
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
	default: // the configuration has changed in the meantime
		return fmt.Errorf("%w: %w", fault.ErrChangeInProgress, err)
	}
}

func (mgr *Coordinator) buildAdmission(rf *raft.Raft, id raft.ServerID) Admission {
	a := Admission{ClusterID: mgr.Dir.Identity().ClusterID, ServerID: string(id), Lock: mgr.currentLock()}
	for _, s := range rf.GetConfiguration().Configuration().Servers {
		a.Members = append(a.Members, Member{
			Name: peers.NameOf(s.ID), ServerID: string(s.ID), Raft: string(s.Address), Voter: s.Suffrage == raft.Voter,
		})
	}
	return a
}

// checkHistoryWithout returns ErrChangeInProgress if a master other than leaving is still copying
// history. It waits briefly, in case the copy is nearly done.
func (mgr *Coordinator) checkHistoryWithout(ctx context.Context, leaving raft.Server) error {
	for start := time.Now(); ; {
		mgr.Peers.PingAll(ctx, peers.OptionalTimeout)
		servers := mgr.Peers.Servers()
		i := slices.IndexFunc(servers, func(s raft.Server) bool {
			// Use the last known status, because a master that went down while it was copying
			// history still has to finish the copy.
			status, _ := mgr.Peers.LastState(s.ID)
			return s.ID != leaving.ID && (status.CopiesHistory || (s.ID == mgr.Peers.Self && mgr.CopiesHistory()))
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
