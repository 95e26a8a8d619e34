package dashboard

import (
	"context"
	"fmt"
	"net/http"
	"net/url"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/taskraft/taskraft/internal/calls/httprecord"
	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// blobRefConn wraps a gRPC connection so that responses contain references to blobs instead of
// their contents. A blob is a large payload, result or attachment that is stored separately from
// its task.
type blobRefConn struct{ grpc.ClientConnInterface }

// Invoke implements grpc.ClientConnInterface.
func (c blobRefConn) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	return c.ClientConnInterface.Invoke(metadata.AppendToOutgoingContext(ctx, blobref.Header, "1"), method, args, reply, opts...)
}

// newBlobBlock returns a text block for a large value. The block offers a download, and addPreviews
// may fill it.
func newBlobBlock(title, ref, contentType string) *textBlock {
	return &textBlock{Title: title, Part: ref, Note: revealInvisible(contentType), Size: blobref.Size(ref), Blob: true, Sealed: isSealed(contentType)}
}

// blobBlocks returns a text block for a task's result, payload and attachments, if they are stored
// as blobs. It does not include the results of workflow steps.
func blobBlocks(t *taskraftv1.Task) (out []*textBlock) {
	if ref := t.GetResultBlob(); ref != "" {
		out = append(out, newBlobBlock("Result", ref, t.GetResultContentType()))
	}
	if ref := t.GetSpec().GetPayloadBlob(); ref != "" {
		out = append(out, newBlobBlock("Payload", ref, t.GetSpec().GetContentType()))
	}
	for i, ref := range t.GetSpec().GetAttachments() {
		out = append(out, newBlobBlock(fmt.Sprint("Attachment ", i+1), ref, ""))
	}
	return out
}

// downloadBlob streams a blob through the API, which checks the viewer's permissions and finds the leader.
func (h *Handler) downloadBlob(w http.ResponseWriter, from *http.Request, t *taskraftv1.Task, ref string) {
	// Request the blob as "result" or "payload" instead of by its digest, because the API uses that
	// name for the downloaded file.
	switch ref {
	case t.GetResultBlob():
		ref = "result"
	case t.GetSpec().GetPayloadBlob():
		ref = "payload"
	}
	r := from.Clone(from.Context())
	r.URL = &url.URL{Path: fmt.Sprintf("/v1/tasks/%d/blobs/%s", t.GetId(), ref)}
	r.Header = http.Header{}
	h.cfg.API.ServeHTTP(w, r)
}

// copyBlobs downloads the blobs of a task's payload and attachments, and uploads them again with
// the viewer's credentials. A copy of the task needs that, because a caller may submit only blobs
// that it has uploaded itself. copyBlobs returns the first failed response, or nil.
func (h *Handler) copyBlobs(r *http.Request, t *taskraftv1.Task, queue string) *httprecord.Response {
	for _, ref := range append([]string{t.GetSpec().GetPayloadBlob()}, t.GetSpec().GetAttachments()...) {
		digest, _, ok := blobref.Parse(ref)
		if !ok {
			continue
		}
		resp := h.callAPI(r, http.MethodGet, fmt.Sprintf("/v1/tasks/%d/blobs/%s", t.GetId(), ref), nil)
		if resp.Status < 300 {
			// Declare the blob as encrypted ("sealed") even if it is not. That only selects the
			// higher size limit, and the cluster has already accepted a blob of this size.
			query := url.Values{"queue": {queue}, "sha256": {digest}, "sealed": {"true"}}
			resp = h.callAPIRaw(r, http.MethodPost, "/v1/blobs?"+query.Encode(), resp.Body.Bytes())
		}
		if resp.Status >= 300 {
			return resp
		}
	}
	return nil
}
