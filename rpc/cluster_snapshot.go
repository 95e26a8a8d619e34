package rpc

import (
	"context"
	"errors"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/backup"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// snapshotChunkBytes is the maximum data size of one message of a backup.
const snapshotChunkBytes = 256 << 10

// maxPausedNames limits how many paused queues, and how many paused schedules, the response to a
// restore lists by name.
const maxPausedNames = 1000

// SaveSnapshot streams a backup of this master's state.
func (s *Server) SaveSnapshot(req *taskraftv1.SaveSnapshotRequest, stream grpc.ServerStreamingServer[taskraftv1.SnapshotChunk]) error {
	_, err := s.node.Backup(stream.Context(), req.GetMinIndex(), snapshotWriter{stream})
	if err != nil {
		return s.toStatus(err)
	}
	return nil
}

// snapshotWriter is an io.Writer that sends its data as SnapshotChunk messages.
type snapshotWriter struct {
	stream grpc.ServerStreamingServer[taskraftv1.SnapshotChunk]
}

func (w snapshotWriter) Write(p []byte) (int, error) {
	tokenCallFrom(w.stream.Context()).OutliveJWT()
	n := 0
	for len(p) > 0 {
		part := p[:min(len(p), snapshotChunkBytes)]
		if err := w.stream.Send(&taskraftv1.SnapshotChunk{Data: part}); err != nil {
			return n, err
		}
		n, p = n+len(part), p[len(part):]
	}
	return n, nil
}

// RestoreSnapshot replaces the cluster's state with a backup. The cluster must not have been used
// yet.
func (s *Server) RestoreSnapshot(stream grpc.ClientStreamingServer[taskraftv1.SnapshotChunk, taskraftv1.RestoreSnapshotResponse]) error {
	first, err := stream.Recv()
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	o := cluster.RestoreOptions{KeepTokens: first.GetKeepTokens(), Paused: first.GetPaused()}
	if id := first.GetRestoreId(); len(id) > 0 && copy(o.ID[:], id) != max(len(id), len(o.ID)) {
		var v violations
		v.add("restore_id", "got %d bytes, want %d", len(id), len(o.ID))
		return v.err()
	}
	info, err := s.node.RestoreWith(stream.Context(), &snapshotReader{stream: stream, unread: first.GetData()}, o)
	if err != nil {
		return s.restoreError(err)
	}
	return stream.SendAndClose(&taskraftv1.RestoreSnapshotResponse{
		ClusterId: s.node.ClusterID(), FromClusterId: info.ClusterID, Index: info.Index, Tasks: uint64(s.node.Status().Tasks),
		ExpiredDeadLetters: info.ExpiredDead, RetentionPaused: info.RetentionPaused,
		PausedQueues:    info.PausedQueues[:min(len(info.PausedQueues), maxPausedNames)],
		PausedSchedules: info.PausedSchedules[:min(len(info.PausedSchedules), maxPausedNames)],
	})
}

func (s *Server) restoreError(err error) error {
	switch {
	case errors.Is(err, fault.ErrNotEmpty):
		return statusError(codes.FailedPrecondition, reason.NotEmpty, err.Error(), nil)
	case errors.Is(err, backup.ErrNotBackup), errors.Is(err, backup.ErrDamaged), errors.Is(err, backup.ErrEncrypted), errors.Is(err, backup.ErrNewer):
		return statusError(codes.InvalidArgument, reason.BadBackup, err.Error(), nil)
	}
	return s.toStatus(err)
}

// snapshotReader is an io.Reader over a stream of SnapshotChunk messages.
type snapshotReader struct {
	stream grpc.ClientStreamingServer[taskraftv1.SnapshotChunk, taskraftv1.RestoreSnapshotResponse]
	unread []byte
}

func (r *snapshotReader) Read(p []byte) (int, error) {
	for len(r.unread) == 0 {
		chunk, err := r.stream.Recv()
		if err != nil {
			return 0, err // io.EOF at the end
		}
		r.unread = chunk.GetData()
	}
	n := copy(p, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}

var _ io.Reader = (*snapshotReader)(nil)

// ResumeCluster ends the pauses that a restore has added.
func (s *Server) ResumeCluster(ctx context.Context, req *taskraftv1.ResumeClusterRequest) (*taskraftv1.ResumeClusterResponse, error) {
	if !s.hasFeatureLevel(ctx, feature.RestorePauses) {
		return nil, featureLevelError(feature.RestorePauses, "resuming a restored cluster")
	}
	out, now := new(taskraftv1.ResumeClusterResponse), s.node.Now()
	_, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Linearizable}, func(m *fsm.Machine) {
		loss := m.DeadLossOfResumption(now)
		out.DeadLettersDeleted = loss.Removed
		out.DeadLettersArchived = loss.Archived
	})
	if err == nil {
		out.ExpiredTasks, err = s.forecastExpiries(ctx, "", now)
	}
	if err != nil {
		return nil, s.toStatus(err)
	}
	if req.GetValidateOnly() {
		return out, nil
	}
	cmd := newCommand(ctx, nil, nil)
	cmd.Kind = &fsmpb.Command_ResumeRestored{ResumeRestored: new(fsmpb.ResumeRestored)}
	res, _, err := s.node.Propose(ctx, cmd)
	if err != nil {
		return nil, s.toStatus(err)
	}
	if res.Outcome != fsm.Accepted {
		return nil, outcomeError(res.Outcome, nil)
	}
	out.Queues = res.IDs[0]
	out.Schedules = res.IDs[1]
	return out, nil
}
