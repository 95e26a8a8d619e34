package rpc

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

type uploadStream = grpc.ClientStreamingServer[taskraftv1.UploadBlobRequest, taskraftv1.UploadBlobResponse]

// uploadPartBytes is the part size that is recommended to clients. It is below nginx's default
// request limit of 1 MiB.
const uploadPartBytes = 6 * fsm.BlobChunk

// PrepareUpload makes space for a blob, or returns an error that explains why there is none.
func (s *Server) PrepareUpload(ctx context.Context, req *taskraftv1.PrepareUploadRequest) (*taskraftv1.PrepareUploadResponse, error) {
	open, err := s.parseUpload(ctx, req.GetUpload())
	if err != nil {
		return nil, err
	}
	open.Prepare = true
	res, pos, err := s.proposeBlob(ctx, open, nil)
	if err != nil {
		return nil, err
	}
	out := &taskraftv1.PrepareUploadResponse{Position: s.position(pos), PartSize: uploadPartBytes}
	if res.Outcome == fsm.Existing {
		out.Blob = open.Blob
	}
	return out, nil
}

// UploadBlob proposes each chunk of a blob as it arrives.
func (s *Server) UploadBlob(stream uploadStream) (err error) {
	ctx := stream.Context()
	first, err := stream.Recv()
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	open, err := s.parseUpload(ctx, first.GetUpload())
	if err != nil {
		return err
	}
	memory := &callReservation{limiter: &s.uploads}
	defer memory.release()
	if err := memory.reserve(min(int(open.Size), streamWindowBytes)); err != nil {
		return err
	}
	chunks := &chunker{stream: stream, unread: first.GetData(), size: int(open.Size), ref: open.Blob, sum: sha256.New()}
	chunks.multipart = first.GetUpload().GetParts()
	var pos leader.Position
	id := first.GetUpload().GetId()
	if id == 0 {
		id, pos, err = s.startUpload(ctx, open, chunks)
	} else {
		pos, err = s.resumeUpload(ctx, first.GetUpload(), chunks)
	}
	for err == nil && id != 0 && chunks.read < chunks.size && !chunks.atPartEnd() {
		var chunk *fsmpb.WriteBlob
		if chunk, err = chunks.next(id); err == nil {
			_, pos, err = s.proposeBlob(ctx, nil, chunk)
		}
		if err != nil {
			s.abortUpload(ctx, id)
		}
	}
	if err != nil {
		return err
	}
	out := &taskraftv1.UploadBlobResponse{Blob: chunks.ref, Position: s.position(pos)}
	if id != 0 && chunks.read < chunks.size {
		out.Blob = ""
		out.Id = id
		out.Offset = uint32(chunks.read)
	}
	return stream.SendAndClose(out)
}

// startUpload opens an upload and returns its id, or 0 if the cluster already has the blob.
func (s *Server) startUpload(ctx context.Context, open *fsmpb.OpenBlob, chunks *chunker) (id uint64, pos leader.Position, err error) {
	if open.Size <= fsm.BlobChunk { // a blob of one chunk needs only one command
		if open.First, err = chunks.next(0); err != nil {
			return 0, pos, err
		}
	}
	res, pos, err := s.proposeBlob(ctx, open, nil)
	if err != nil || res.Outcome != fsm.Accepted {
		return 0, pos, err
	}
	return res.IDs[0], pos, nil
}

// abortUpload frees the space that an upload has reserved. If that fails, the space is freed at the
// upload's deadline.
func (s *Server) abortUpload(ctx context.Context, upload uint64) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	_, _, _ = s.proposeBlob(ctx, nil, &fsmpb.WriteBlob{Upload: upload})
}

// parseUpload validates the description of an upload, and converts it to an OpenBlob command.
func (s *Server) parseUpload(ctx context.Context, u *taskraftv1.Upload) (*fsmpb.OpenBlob, error) {
	var v violations
	open := &fsmpb.OpenBlob{Size: u.GetSize(), Queue: queueOrDefault(u.GetQueue()), Task: u.GetTask(), Fence: u.GetFence()}
	if err := blobref.CheckSize(int(open.Size), u.GetSealed()); err != nil {
		v.add("size", "%v", err)
	} else if open.Size == 0 {
		v.add("size", "missing, want the number of bytes")
	}
	if sum, err := hex.DecodeString(u.GetSha256()); err == nil && len(sum) == sha256.Size {
		open.Blob = blobref.New(sum, int(open.Size))
	} else if u.GetSha256() != "" {
		v.add("sha256", "got %s, want 64 hexadecimal digits", quoted(u.GetSha256()))
	}
	v.checkQueueName("queue", open.Queue)
	if (open.Task == 0) != (open.Fence == 0) {
		v.add("fence", "want both task and fence, or neither")
	}
	if u.GetId() == 0 && u.GetOffset() != 0 {
		v.add("offset", "want it only with the id of the upload")
	}
	if err := v.err(); err != nil {
		return nil, err
	}
	return open, nil
}

// proposeBlob proposes open or, if open is nil, chunk. It converts a rejection to a status.
func (s *Server) proposeBlob(ctx context.Context, open *fsmpb.OpenBlob, chunk *fsmpb.WriteBlob) (fsm.Result, leader.Position, error) {
	res, pos, err := proposeWithTokenRetry(ctx, func() (fsm.Result, leader.Position, error) {
		cmd := newCommand(ctx, nil, nil)
		cmd.Kind = (&fsmpb.Command_OpenBlob{OpenBlob: open})
		if open == nil {
			cmd.Kind = &fsmpb.Command_WriteBlob{WriteBlob: chunk}
		}
		res, pos, err := s.node.Propose(ctx, cmd)
		if err != nil {
			return res, pos, s.toStatus(err)
		}
		return res, pos, s.uploadError(res.Outcome, open)
	})
	if open.GetFence() != 0 {
		s.blockedUploads.record(open.Fence, err)
	}
	return res, pos, err
}

// uploadError converts the outcome of an upload command to a status error. It returns nil for
// success.
func (s *Server) uploadError(o fsm.Outcome, open *fsmpb.OpenBlob) error {
	switch o {
	case fsm.Accepted, fsm.Existing:
		return nil
	case fsm.StaleTimedOut:
		return statusError(codes.FailedPrecondition, reason.AttemptEnded, "the attempt has ended, or runs on another token's worker", nil)
	case fsm.NoBlob:
		return errUploadStalled
	// The same part of a multipart upload arrived twice, concurrently.
	case fsm.Conflict:
		return errUploadGone
	case fsm.QueueFull:
		return statusError(codes.ResourceExhausted, reason.QueueFull,
			fmt.Sprintf("a value of %d bytes exceeds the --max-bytes of the queue %s", open.GetSize(), open.GetQueue()), map[string]string{"queue": open.GetQueue()})
	case fsm.BlobsFull:
		return statusError(codes.ResourceExhausted, reason.BlobsFull, fmt.Sprintf(
			"no room for %d bytes within the share that the queue %s has of the cluster's %d MiB for large values: taskraft cluster retention shows which tasks have them; let those finish, delete them, or raise --blob-bytes",
			open.GetSize(), open.GetQueue(), s.node.Status().Blobs.Limit>>20), nil)
	}
	return outcomeError(o, nil)
}
