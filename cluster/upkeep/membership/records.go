package membership

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Member describes a master, as far as this node knows.
type Member struct {
	Name, ServerID   string
	Raft, GRPC, HTTP string
	Voter, Leader    bool
	Reachable        bool
	AppliedIndex     uint64
	ClockOffset      time.Duration
	Version          string
	Level            uint32 // the newest feature level that its version supports; 0 if it has never responded
}

// membersPingTimeout is how long Members waits for a master before it uses that master's last pong.
// It is short because clients give a stale read only one second before they try the next master.
const membersPingTimeout = 250 * time.Millisecond

// Members pings all masters and returns their status. It waits for slow masters until ctx is done,
// for at most membersPingTimeout. It returns nil before the cluster has formed.
func (mgr *Coordinator) Members(ctx context.Context) []Member {
	rf := mgr.Replica.Raft()
	if rf == nil {
		return nil
	}
	mgr.Peers.PingAll(ctx, membersPingTimeout)
	leader, _ := mgr.Leader.Get()
	var out []Member
	for _, s := range rf.GetConfiguration().Configuration().Servers {
		x := Member{
			Name: peers.NameOf(s.ID), ServerID: string(s.ID), Raft: string(s.Address), Voter: s.Suffrage == raft.Voter,
		}
		x.Leader = x.Name == leader.Name
		x.GRPC, x.HTTP = mgr.Locate(s.ID)
		if s.ID == mgr.Peers.Self {
			x.Reachable = true
			x.AppliedIndex = mgr.Applier.Index()
			x.Version = mgr.Version
			x.Level = fsm.Level
		} else if status, ok := mgr.Peers.LastState(s.ID); ok {
			x.Reachable = time.Since(status.At) < peers.PongTTL
			x.AppliedIndex = status.Applied
			x.ClockOffset = status.Offset
			x.Version = status.Version
			x.Level = status.Level
		}
		out = append(out, x)
	}
	return out
}

// Locate returns a master's client addresses, from its last pong or else from its record in the
// state.
func (mgr *Coordinator) Locate(id raft.ServerID) (grpc, http string) {
	if id == mgr.Peers.Self {
		return mgr.GRPC, mgr.HTTP
	}
	if s, ok := mgr.Peers.LastState(id); ok {
		return s.GRPC, s.HTTP
	}
	if r := mgr.State.Member(peers.NameOf(id)); r.GetServerId() == string(id) {
		return r.GetGrpc(), r.GetHttp()
	}
	return "", ""
}

// memberSyncInterval is how often the member records are checked in the absence of a wakeup. It also
// limits each proposal.
const memberSyncInterval = 10 * time.Second

// recordMembers keeps the member records in the state in sync with the Raft configuration and the
// members' pongs, whenever this master is the leader. It also finalizes an upgrade when that is due.
func (mgr *Coordinator) recordMembers(ctx context.Context) {
	tick := time.NewTicker(memberSyncInterval)
	defer tick.Stop()
	for {
		if err := mgr.mergeUpgrades(); err != nil {
			mgr.Log.Warn("failed to store the state of the upgrade", slog.Any("err", err))
		}
		if l, _ := mgr.Leader.Get(); l.Self {
			mgr.recordAll(ctx)
			if err := mgr.finalizeIfDue(ctx); err != nil {
				mgr.Log.Debug("failed to finalize the upgrade", slog.Any("err", err))
			}
			mgr.recordLock(ctx)
			mgr.recordLeadership(ctx)
		}
		select {
		case <-mgr.recordsStale:
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

func (mgr *Coordinator) recordAll(ctx context.Context) {
	servers := mgr.Peers.Servers()
	for _, r := range mgr.State.Members() {
		if slices.ContainsFunc(servers, func(s raft.Server) bool { return string(s.ID) == r.GetServerId() }) {
			continue
		}
		removal := &fsmpb.RemoveMember{Name: r.GetName(), ServerId: r.GetServerId()}
		if !mgr.recordOne(ctx, r.GetName(), &fsmpb.Command{Kind: &fsmpb.Command_RemoveMember{RemoveMember: removal}}) {
			return
		}
	}
	for _, s := range servers {
		want, ok := mgr.desiredRecord(s)
		if !ok || proto.Equal(want, mgr.State.Member(want.GetName())) {
			continue
		}
		if err := mgr.noteUpgradedMember(want); err != nil {
			mgr.Log.Warn("failed to store the state of the upgrade", slog.Any("err", err))
			return
		}
		if !mgr.recordOne(ctx, want.GetName(), &fsmpb.Command{Kind: &fsmpb.Command_SetMember{SetMember: want}}) {
			return
		}
	}
}

// recordOne proposes one change to the member records. It returns false after an error, and the
// caller should then stop: either leadership was lost, or the next round retries.
func (mgr *Coordinator) recordOne(ctx context.Context, name string, cmd *fsmpb.Command) bool {
	cmd.Principal = "master:" + mgr.Self.Name
	ctx, cancel := context.WithTimeout(ctx, memberSyncInterval)
	defer cancel()
	res, _, err := mgr.Propose(ctx, cmd)
	if err != nil || res.Outcome != fsm.Accepted {
		mgr.Log.Debug("failed to record member", slog.String("peer", name), slog.Any("err", err), slog.Int("outcome", int(res.Outcome)))
	}
	return err == nil
}

// desiredRecord returns the record that a server should have. It returns false if the server has
// never responded.
func (mgr *Coordinator) desiredRecord(s raft.Server) (*fsmpb.SetMember, bool) {
	info := mgr.Info()
	if s.ID != mgr.Peers.Self {
		status, ok := mgr.Peers.LastState(s.ID)
		if !ok {
			return nil, false
		}
		info = status.Info
	}
	m := &fsmpb.SetMember{
		Name: peers.NameOf(s.ID), ServerId: string(s.ID), Raft: string(s.Address),
		Grpc: info.GRPC, Http: info.HTTP, Level: info.Level,
	}
	mgr.addNextLevelFields(m, info)
	return m, true
}
