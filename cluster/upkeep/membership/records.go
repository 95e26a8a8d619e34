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

// Member is what a node knows of a master.
type Member struct {
	Name, ServerID   string
	Raft, GRPC, HTTP string
	Voter, Leader    bool
	Reachable        bool
	AppliedIndex     uint64
	ClockOffset      time.Duration
	Version          string
	Level            uint32 // the newest feature level that its version knows; 0: never heard
}

// membersPingTimeout is how long Members waits for a master that does not answer; its last pong is shown
// then. Clients give a stale read one second before they try the next master.
const membersPingTimeout = 250 * time.Millisecond

// Members asks every master how it is; ctx bounds the wait for slow ones, as
// does a second. It is empty before formation.
func (mgr *Manager) Members(ctx context.Context) []Member {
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
			x.Reachable, x.AppliedIndex, x.Version, x.Level = true, mgr.Applier.Index(), mgr.Version, fsm.Level
		} else if status, ok := mgr.Peers.LastState(s.ID); ok {
			x.Reachable = time.Since(status.At) < peers.PongTTL
			x.AppliedIndex, x.ClockOffset, x.Version, x.Level = status.Applied, status.Offset, status.Version, status.Level
		}
		out = append(out, x)
	}
	return out
}

// Locate finds where a master serves: what it says itself, or else its record.
func (mgr *Manager) Locate(id raft.ServerID) (grpc, http string) {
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

// recordInterval is the pause between looks when nothing happens.
const recordInterval = 10 * time.Second

// recordMembers keeps the members' records in step with what they say of
// themselves, while this node leads.
func (mgr *Manager) recordMembers(ctx context.Context) {
	tick := time.NewTicker(recordInterval)
	defer tick.Stop()
	for {
		if l, _ := mgr.Leader.Get(); l.Self {
			mgr.recordAll(ctx)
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

func (mgr *Manager) recordAll(ctx context.Context) {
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
		if !mgr.recordOne(ctx, want.GetName(), &fsmpb.Command{Kind: &fsmpb.Command_SetMember{SetMember: want}}) {
			return
		}
	}
}

// recordOne orders one change of the records. After an error nothing else is
// tried: leadership is gone, or the next look tries again.
func (mgr *Manager) recordOne(ctx context.Context, name string, cmd *fsmpb.Command) bool {
	cmd.Principal = "master:" + mgr.Self.Name
	ctx, cancel := context.WithTimeout(ctx, recordInterval)
	defer cancel()
	res, _, err := mgr.Propose(ctx, cmd)
	if err != nil || res.Outcome != fsm.Accepted {
		mgr.Log.Debug("member not recorded", slog.String("peer", name), slog.Any("err", err), slog.Int("outcome", int(res.Outcome)))
	}
	return err == nil
}

// desiredRecord is the record that a server should have, unless it was never heard.
func (mgr *Manager) desiredRecord(s raft.Server) (*fsmpb.SetMember, bool) {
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
