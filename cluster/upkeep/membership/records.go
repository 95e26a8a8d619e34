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

// membersWait is how long Members waits for a master that does not answer; its last pong is shown
// then. Clients give a stale read one second before they try the next master.
const membersWait = 250 * time.Millisecond

// Members asks every master how it is; ctx bounds the wait for slow ones, as
// does a second. It is empty before formation.
func (k *Manager) Members(ctx context.Context) []Member {
	rf := k.Replica.Raft()
	if rf == nil {
		return nil
	}
	k.Peers.PingAll(ctx, membersWait)
	leader, _ := k.Leader.Get()
	var out []Member
	for _, s := range rf.GetConfiguration().Configuration().Servers {
		x := Member{
			Name: peers.NameOf(s.ID), ServerID: string(s.ID), Raft: string(s.Address), Voter: s.Suffrage == raft.Voter,
		}
		x.Leader = x.Name == leader.Name
		x.GRPC, x.HTTP = k.Locate(s.ID)
		if s.ID == k.Peers.Self {
			x.Reachable, x.AppliedIndex, x.Version, x.Level = true, k.Applier.Index(), k.Version, fsm.Level
		} else if seen, ok := k.Peers.LastState(s.ID); ok {
			x.Reachable = time.Since(seen.At) < peers.PongTTL
			x.AppliedIndex, x.ClockOffset, x.Version, x.Level = seen.Applied, seen.Offset, seen.Version, seen.Level
		}
		out = append(out, x)
	}
	return out
}

// Locate finds where a master serves: what it says itself, or else its record.
func (k *Manager) Locate(id raft.ServerID) (grpc, http string) {
	if id == k.Peers.Self {
		return k.GRPC, k.HTTP
	}
	if s, ok := k.Peers.LastState(id); ok {
		return s.GRPC, s.HTTP
	}
	if r := k.State.Member(peers.NameOf(id)); r.GetServerId() == string(id) {
		return r.GetGrpc(), r.GetHttp()
	}
	return "", ""
}

// recordEvery is the pause between looks when nothing happens.
const recordEvery = 10 * time.Second

// recordMembers keeps the members' records in step with what they say of
// themselves, while this node leads.
func (k *Manager) recordMembers(ctx context.Context) {
	tick := time.NewTicker(recordEvery)
	defer tick.Stop()
	for {
		if l, _ := k.Leader.Get(); l.Self {
			k.recordAll(ctx)
			k.recordLock(ctx)
			k.noteLed(ctx)
		}
		select {
		case <-k.recordsDue:
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

func (k *Manager) recordAll(ctx context.Context) {
	servers := k.Peers.Servers()
	for _, r := range k.State.Members() {
		if slices.ContainsFunc(servers, func(s raft.Server) bool { return string(s.ID) == r.GetServerId() }) {
			continue
		}
		gone := &fsmpb.RemoveMember{Name: r.GetName(), ServerId: r.GetServerId()}
		if !k.recordOne(ctx, r.GetName(), &fsmpb.Command{Kind: &fsmpb.Command_RemoveMember{RemoveMember: gone}}) {
			return
		}
	}
	for _, s := range servers {
		want, ok := k.wanted(s)
		if !ok || proto.Equal(want, k.State.Member(want.GetName())) {
			continue
		}
		if !k.recordOne(ctx, want.GetName(), &fsmpb.Command{Kind: &fsmpb.Command_SetMember{SetMember: want}}) {
			return
		}
	}
}

// recordOne orders one change of the records. After an error nothing else is
// tried: leadership is gone, or the next look tries again.
func (k *Manager) recordOne(ctx context.Context, name string, cmd *fsmpb.Command) bool {
	cmd.Principal = "master:" + k.Self.Name
	ctx, cancel := context.WithTimeout(ctx, recordEvery)
	defer cancel()
	res, _, err := k.Propose(ctx, cmd)
	if err != nil || res.Outcome != fsm.Accepted {
		k.Log.Debug("member not recorded", slog.String("peer", name), slog.Any("err", err), slog.Int("outcome", int(res.Outcome)))
	}
	return err == nil
}

// wanted is the record that a server should have, unless it was never heard.
func (k *Manager) wanted(s raft.Server) (*fsmpb.SetMember, bool) {
	about := k.Info()
	if s.ID != k.Peers.Self {
		seen, ok := k.Peers.LastState(s.ID)
		if !ok {
			return nil, false
		}
		about = seen.Info
	}
	m := &fsmpb.SetMember{
		Name: peers.NameOf(s.ID), ServerId: string(s.ID), Raft: string(s.Address),
		Grpc: about.GRPC, Http: about.HTTP, Level: about.Level,
	}
	k.describe(m, about)
	return m, true
}
