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

// An upload in parts has no state but its chunks in the table, so any later leader can continue it.

var errUploadGone = statusError(codes.FailedPrecondition, reason.NoBlob, "the upload is complete, has failed or has expired: begin it again", nil)

// resumeUpload continues chunks behind what the table has of an upload.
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
	chunks.hashPrefix = func(end int, sum hash.Hash) error { return s.hashUpload(ctx, u.GetId(), end, sum) }
	return pos, nil
}

// hashUpload adds the chunks of an upload before an offset to a digest. It holds the table's lock for one at a time.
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
