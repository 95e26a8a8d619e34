package rpc

import (
	"context"
	"encoding/hex"
	"fmt"
	"math"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/clock/zones"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const maxMemberNameBytes = 63

// GetStatus returns this master's local view of itself and the cluster.
func (s *Server) GetStatus(context.Context, *taskraftv1.GetStatusRequest) (*taskraftv1.GetStatusResponse, error) {
	st := s.node.Status()
	lead, _ := s.node.Leader()
	out := &taskraftv1.GetStatusResponse{
		ClusterId: st.ClusterID, Name: st.Name, Role: st.Role, Term: st.Term, Leader: s.leaderInfo(lead),
		CommitIndex: st.Commit, AppliedIndex: st.Applied, LastIndex: st.Last, SnapshotIndex: st.Snap, Serving: st.Serving,
		FsyncP50: durationpb.New(st.FsyncP50), FsyncP99: durationpb.New(st.FsyncP99),
		Tasks: uint64(st.Tasks), Sessions: uint64(st.Sessions), Queues: uint64(st.Queues),
		StartTime: timestamppb.New(st.Started), Version: st.Version, Alarms: st.Alarms, Warnings: st.Warnings, Counters: st.Counters,
		Position: s.position(s.node.Position()), FeatureLevel: st.Level, NewestFeatureLevel: fsm.Level,
		DiskFree: st.DiskFree, DiskTotal: st.DiskTotal, EndedTasks: uint64(st.EndedTasks), RetainCount: st.RetainCount, Blobs: s.blobStatus(st.Blobs),
		Archive: toAPIArchiveStatus(&st.Archive), HistoryCopy: toAPIHistoryCopy(st.HistoryCopy), DifferingSettings: st.DifferingSettings,
		TzdataVersion:     zones.Version(),
		UnknownKeyIssuers: st.UnknownKeyIssuers,
	}
	if st.Serving {
		out.ClusterTimeOffset = durationpb.New(st.TimeOffset)
	}
	finalizeTime, isHeld := s.node.PlannedFinalize()
	out.UpgradeHeld = isHeld
	if !finalizeTime.IsZero() {
		out.FinalizeTime = timestamppb.New(finalizeTime)
	}
	describeSecurity(out, st.Negotiator)
	return out, nil
}

// ListMembers queries every master for its status.
func (s *Server) ListMembers(ctx context.Context, _ *taskraftv1.ListMembersRequest) (*taskraftv1.ListMembersResponse, error) {
	out := &taskraftv1.ListMembersResponse{Position: s.position(s.node.Position())}
	for _, m := range s.node.Members(ctx) {
		out.Members = append(out.Members, &taskraftv1.Member{
			Name: m.Name, ServerId: m.ServerID, Raft: m.Raft, Grpc: m.GRPC, Http: m.HTTP, Voter: m.Voter, Leader: m.Leader,
			Reachable: m.Reachable, AppliedIndex: m.AppliedIndex, ClockOffset: durationpb.New(m.ClockOffset), Version: m.Version,
			FeatureLevel: m.Level,
		})
	}
	return out, nil
}

// TransferLeadership moves leadership to another master.
func (s *Server) TransferLeadership(ctx context.Context, req *taskraftv1.TransferLeadershipRequest) (*taskraftv1.TransferLeadershipResponse, error) {
	var v violations
	v.text("to", req.GetTo(), maxMemberNameBytes)
	if err := v.err(); err != nil {
		return nil, err
	}
	if err := s.node.Transfer(ctx, req.GetTo()); err != nil {
		return nil, s.toStatus(err)
	}
	lead, _ := s.node.Leader()
	return &taskraftv1.TransferLeadershipResponse{Leader: s.leaderInfo(lead)}, nil
}

// AddMember adds a master to the cluster.
func (s *Server) AddMember(ctx context.Context, req *taskraftv1.AddMemberRequest) (*taskraftv1.AddMemberResponse, error) {
	var v violations
	v.checkMemberName("name", req.GetName())
	v.checkHostPort("raft", req.GetRaft())
	v.text("incarnation", req.GetIncarnation(), maxMemberNameBytes)
	if err := v.err(); err != nil {
		return nil, err
	}
	a, err := s.node.AddMember(ctx, cluster.Joiner{
		Name: req.GetName(), Raft: req.GetRaft(), Incarnation: req.GetIncarnation(), Replace: req.GetReplace(),
	})
	if err != nil {
		return nil, s.toStatus(err)
	}
	out := &taskraftv1.AddMemberResponse{ClusterId: a.ClusterID, ServerId: a.ServerID, Locked: a.Lock.Locked, LockChanges: a.Lock.Changes}
	for _, m := range a.Members {
		out.Members = append(out.Members, &taskraftv1.Member{Name: m.Name, ServerId: m.ServerID, Raft: m.Raft, Voter: m.Voter})
	}
	return out, nil
}

// RemoveMember removes a master from the cluster.
func (s *Server) RemoveMember(ctx context.Context, req *taskraftv1.RemoveMemberRequest) (*taskraftv1.RemoveMemberResponse, error) {
	var v violations
	v.checkMemberName("name", req.GetName())
	if err := v.err(); err != nil {
		return nil, err
	}
	remove := s.node.RemoveMember
	if req.GetForce() {
		remove = s.node.ForceRemoveMember
	}
	if err := remove(ctx, req.GetName()); err != nil {
		return nil, s.toStatus(err)
	}
	lead, _ := s.node.Leader()
	return &taskraftv1.RemoveMemberResponse{Leader: s.leaderInfo(lead)}, nil
}

// Finalize raises the cluster's feature level, or holds the upgrade.
func (s *Server) Finalize(ctx context.Context, req *taskraftv1.FinalizeRequest) (*taskraftv1.FinalizeResponse, error) {
	var v violations
	if req.Hold != nil && req.GetLevel() != 0 {
		v.add("hold", "given together with level")
	} else if l := req.GetLevel(); req.Hold == nil && (l == 0 || l > math.MaxUint16) {
		v.add("level", "want a feature level from 1 to 65535")
	}
	if err := v.err(); err != nil {
		return nil, err
	}
	var err error
	if req.Hold != nil {
		err = s.node.HoldUpgrade(ctx, req.GetHold(), req.GetValidateOnly())
	} else {
		err = s.node.Finalize(ctx, req.GetLevel(), req.GetValidateOnly())
	}
	if err != nil {
		return nil, s.toStatus(err)
	}
	return &taskraftv1.FinalizeResponse{FeatureLevel: s.node.FeatureLevel()}, nil
}

// Compact frees the disk space that this master no longer needs.
func (s *Server) Compact(ctx context.Context, _ *taskraftv1.CompactRequest) (*taskraftv1.CompactResponse, error) {
	before, after, err := s.node.Compact(ctx)
	if err != nil {
		return nil, s.toStatus(err)
	}
	return &taskraftv1.CompactResponse{BytesBefore: uint64(before), BytesAfter: uint64(after)}, nil
}

// WatchLeader sends the current leader, and sends it again whenever the leader or the list of
// masters changes.
func (s *Server) WatchLeader(_ *taskraftv1.WatchLeaderRequest, stream grpc.ServerStreamingServer[taskraftv1.LeaderInfo]) error {
	for {
		lead, changed := s.node.Leader()
		_, rosterChanged := s.roster.Get()
		if err := stream.Send(s.leaderInfo(lead)); err != nil {
			return err
		}
		select {
		case <-changed:
		case <-rosterChanged:
		case <-stream.Context().Done():
			return nil
		case <-s.node.Done():
			return s.toStatus(leader.ErrStopped)
		}
	}
}

// GetStateDigest returns the SHA-256 digest of this master's canonical snapshot.
func (s *Server) GetStateDigest(ctx context.Context, _ *taskraftv1.GetStateDigestRequest) (*taskraftv1.GetStateDigestResponse, error) {
	index, sum, err := s.node.Digest(ctx)
	if err != nil {
		return nil, s.toStatus(err)
	}
	return &taskraftv1.GetStateDigestResponse{Index: index, Sha256: hex.EncodeToString(sum[:]), Position: s.position(s.node.Position())}, nil
}

// GetStateHash returns the hash of this master's state as of a given log entry.
func (s *Server) GetStateHash(ctx context.Context, req *taskraftv1.GetStateHashRequest) (*taskraftv1.GetStateHashResponse, error) {
	index, hash, err := s.node.StateHash(ctx, req.GetIndex())
	if err != nil {
		return nil, s.toStatus(err)
	}
	return &taskraftv1.GetStateHashResponse{Index: index, Hash: fmt.Sprintf("%016x", hash), Position: s.position(s.node.Position())}, nil
}
