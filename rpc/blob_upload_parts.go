package rpc

import (
	"context"
	"fmt"
	"hash"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// The only state of a multipart upload is its chunks in the state machine, so any later leader can
// continue it.

var errUploadGone = statusError(codes.FailedPrecondition, reason.NoBlob, "the upload is complete, has failed or has expired: begin it again", nil)

// resumeUpload prepares to continue a multipart upload. It reads how many bytes the state already
// has, and makes the chunker continue after them.
func (s *Server) resumeUpload(ctx context.Context, u *taskraftv1.Upload, chunks *chunker) (leader.Position, error) {
	var written int
	var found bool
	pos, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Linearizable}, func(m *fsm.Machine) {
		written, found = m.UploadProgress(u.GetId(), leader.TokenFromContext(ctx).Number, u.GetSize())
	})
	switch {
	case err != nil:
		return pos, s.toStatus(err)
	case !found:
		return pos, errUploadGone
	case int(u.GetOffset()) > written:
		return pos, invalidFieldError("offset", fmt.Sprintf("got %d, but only %d bytes have arrived", u.GetOffset(), written))
	}
	chunks.read = written
	chunks.skipBytes = written - int(u.GetOffset())
	chunks.hashStoredChunks = func(end int, sum hash.Hash) error { return s.hashUpload(ctx, u.GetId(), end, sum) }
	return pos, nil
}

// hashUpload adds an upload's chunks before the offset end to sum. It takes the state's lock
// separately for each chunk.
func (s *Server) hashUpload(ctx context.Context, id uint64, end int, sum hash.Hash) error {
	for offset := 0; offset < end; offset += fsm.BlobChunk {
		var data []byte
		if _, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) { data = m.ReadUpload(id, offset) }); err != nil {
			return s.toStatus(err)
		}
		if data == nil {
			return errUploadGone
		}
		sum.Write(data)
	}
	return nil
}
