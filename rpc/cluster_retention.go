package rpc

import (
	"context"
	"fmt"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// minBlobBytes is the lowest limit for the total size of blobs. It fits the largest payload
// together with the largest result.
const minBlobBytes = 2 * blobref.MaxSize

// SetRetention sets a cluster-wide limit on either the number of finished tasks that are retained,
// or the total size of blobs.
func (s *Server) SetRetention(ctx context.Context, req *taskraftv1.SetRetentionRequest) (*taskraftv1.SetRetentionResponse, error) {
	switch n := req.GetBlobBytes(); {
	case req.BlobBytes == nil:
	case req.GetRetainCount() != 0:
		return nil, invalidFieldError("blob_bytes", "cannot be combined with retain_count")
	case n != 0 && n < minBlobBytes:
		return nil, invalidFieldError("blob_bytes", fmt.Sprintf("got %d, want at least %d (32 MiB)", n, minBlobBytes))
	}
	set := &fsmpb.SetRetention{Count: req.GetRetainCount(), BlobBytes: req.BlobBytes}
	out := new(taskraftv1.SetRetentionResponse)
	if _, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Linearizable}, func(m *fsm.Machine) {
		out.RetainCount = m.RetainCount()
		out.BlobBytes = uint64(m.BlobUsage().Limit)
		out.Warnings = clusterRetentionWarnings(m, set)
		if set.BlobBytes == nil {
			loss := m.DeadLossOfRetention(set)
			out.DeadLettersDeleted = loss.Removed
			out.DeadLettersArchived = loss.Archived
			out.Warnings = append(out.Warnings, archivingWarnings("the cluster", loss)...)
		}
	}); err != nil {
		return nil, s.toStatus(err)
	}
	if req.GetValidateOnly() {
		return out, nil
	}
	cmd := newCommand(ctx, nil, nil)
	cmd.Kind = &fsmpb.Command_SetRetention{SetRetention: set}
	res, _, err := s.node.Propose(ctx, cmd)
	if err != nil {
		return nil, s.toStatus(err)
	}
	out.RetainCount, out.BlobBytes = res.Count, uint64(s.node.Status().Blobs.Limit)
	return out, nil
}
