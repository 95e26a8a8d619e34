package rpc

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// DownloadBlob streams a blob. It takes the state's lock separately for each chunk.
func (s *Server) DownloadBlob(req *taskraftv1.DownloadBlobRequest, stream grpc.ServerStreamingServer[taskraftv1.DownloadBlobResponse]) error {
	ctx := stream.Context()
	value, err := s.findBlob(ctx, req)
	if err != nil {
		return err
	}
	blob := &blobReader{s: s, task: cmp.Or(req.GetInput(), req.GetId()), ref: value.containingBlob}
	end := value.offset + blobref.Size(value.ref)
	for at := value.offset; at < end; {
		skipped := at % fsm.BlobChunk
		chunk, err := blob.readChunk(ctx, at-skipped)
		if err != nil {
			return err
		}
		m := &taskraftv1.DownloadBlobResponse{Data: chunk[skipped:min(len(chunk), skipped+end-at)]}
		if at == value.offset {
			m.Blob = value.ref
		}
		at += len(m.Data)
		if err := stream.Send(m); err != nil {
			return err
		}
	}
	return nil
}

// valueLocation locates the large value ref. The value is either a blob of its own, or starts at
// offset in containingBlob, a blob that bundles many step results.
type valueLocation struct {
	ref, containingBlob string
	offset              int
}

// findBlob returns the location of the value that a request names, after checking that the caller
// may read that value of the task.
func (s *Server) findBlob(ctx context.Context, req *taskraftv1.DownloadBlobRequest) (value valueLocation, _ error) {
	var v violations
	v.checkID(req.GetId())
	if req.GetBlob() != "payload" && req.GetBlob() != "result" {
		v.checkBlobRef("blob", req.GetBlob())
	}
	if err := v.err(); err != nil {
		return value, err
	}
	var t *fsm.Task
	var known bool
	_, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Linearizable}, func(m *fsm.Machine) { t, known = m.Task(req.GetId()) })
	if err != nil {
		return value, s.toStatus(err)
	}
	var in *taskraftv1.Input
	if t != nil && req.GetInput() != 0 {
		if in, err = s.readInput(ctx, t, req.GetInput(), toAPIInputOrChild); err != nil {
			return value, err
		}
	}
	hasValues := true
	if t == nil {
		t, hasValues, err = s.findRemovedTask(ctx, req.GetId(), known)
		if err != nil {
			return value, err
		}
	}
	payload := t.Blobs().GetPayload()
	result := t.Blobs().GetResult()
	all := t.OwnedBlobs()
	if req.GetInput() != 0 {
		payload = in.GetPayloadBlob()
		result = in.GetResultBlob()
		all = []string{in.GetPayloadBlob(), in.GetResultBlob()}
	}
	ref := cmp.Or(map[string]string{"payload": payload, "result": result}[req.GetBlob()], req.GetBlob())
	if err := s.checkDownload(ctx, t, in != nil || (!t.State.Terminal() && req.GetBlob() != "result")); err != nil {
		return value, err
	}
	value = valueLocation{ref: ref, containingBlob: ref}
	if step := t.Steps().FindBundled(ref); step != nil && req.GetInput() == 0 {
		value.containingBlob, value.offset = step.Bundle, int(step.BundleOffset)
	}
	awaited := slices.Contains(t.OutcomeBlobs(), ref) && s.node.Now() <= t.FinishedAt+fsm.KeepResultBlob
	switch {
	case !slices.Contains(all, value.containingBlob):
		return value, blobGoneError(cmp.Or(req.GetInput(), t.ID), "has no blob "+quoted(ref))
	// Retention has removed the task's large values. Report the blob as gone, even if it still
	// exists because another task has the same bytes.
	case !hasValues && !awaited:
		return value, blobGoneError(t.ID, "has been removed by retention, and was not archived with its large values")
	}
	return value, nil
}

// findRemovedTask looks up a task that is no longer in the state, and reports whether it was
// archived with its large values.
func (s *Server) findRemovedTask(ctx context.Context, id uint64, known bool) (t *fsm.Task, hasValues bool, _ error) {
	r, err := s.readArchivedTask(ctx, id, known)
	hasValues = err == nil && !r.WithoutPayload
	if recent := s.node.Trimmed(id); !hasValues && recent != nil {
		return recent, false, nil
	}
	return r.Task, hasValues, err
}

// checkDownload checks that the caller may download a blob of t. The workers of the task's queue
// may download the blobs that they need to run the task, such as its payload.
func (s *Server) checkDownload(ctx context.Context, t *fsm.Task, neededToRun bool) error {
	call := tokenCallFrom(ctx)
	if neededToRun && call != nil && call.Caller().May(rights.Work, t.Queue) {
		return call.Want(rights.Work, t.Queue)
	}
	return s.checkAndAuditRead(ctx, t)
}

// checkAndAuditRead checks that the caller may read a task's result, and records the read in the audit log.
func (s *Server) checkAndAuditRead(ctx context.Context, t *fsm.Task) error {
	call := tokenCallFrom(ctx)
	if call == nil || call.Caller().IsCreator(t.Maker) {
		return nil
	}
	err := call.WantFound(rights.Read, t.Queue)
	if err == nil {
		s.authenticator.AuditRead(call.Caller(), remoteAddr(ctx), t.Queue)
	}
	return err
}

func blobGoneError(id uint64, detail string) error {
	return statusError(codes.NotFound, reason.BlobGone, fmt.Sprintf("task %d %s", id, detail), map[string]string{"id": strconv.FormatUint(id, 10)})
}
