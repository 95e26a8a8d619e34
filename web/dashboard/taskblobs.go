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

// withBlobs is a connection whose answers have references in place of large values.
type withBlobs struct{ grpc.ClientConnInterface }

// Invoke implements grpc.ClientConnInterface.
func (c withBlobs) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	return c.ClientConnInterface.Invoke(metadata.AppendToOutgoingContext(ctx, blobref.Header, "1"), method, args, reply, opts...)
}

// blobText offers a large value as a download, and for addPreviews.
func blobText(title, ref, contentType string) *text {
	return &text{Title: title, Part: ref, Note: visible(contentType), Size: blobref.Size(ref), Blob: true, Sealed: isSealed(contentType)}
}

// blobTexts returns the large values of a task outside its steps.
func blobTexts(t *taskraftv1.Task) (out []*text) {
	if ref := t.GetResultBlob(); ref != "" {
		out = append(out, blobText("Result", ref, t.GetResultContentType()))
	}
	if ref := t.GetSpec().GetPayloadBlob(); ref != "" {
		out = append(out, blobText("Payload", ref, t.GetSpec().GetContentType()))
	}
	for i, ref := range t.GetSpec().GetAttachments() {
		out = append(out, blobText(fmt.Sprint("Attachment ", i+1), ref, ""))
	}
	return out
}

// downloadBlob streams a blob through the API, which checks the viewer's permissions and finds the leader.
func (h *Handler) downloadBlob(w http.ResponseWriter, from *http.Request, t *taskraftv1.Task, ref string) {
	switch ref { // which also names the file
	case t.GetResultBlob():
		ref = "result"
	case t.GetSpec().GetPayloadBlob():
		ref = "payload"
	}
	r := from.Clone(from.Context())
	r.URL, r.Header = &url.URL{Path: fmt.Sprintf("/v1/tasks/%d/blobs/%s", t.GetId(), ref)}, http.Header{}
	h.cfg.API.ServeHTTP(w, r)
}

// copyBlobs uploads a task's payload and attachments as the viewer, who can submit only its own uploads. It returns the
// answer that has rejected that, or nil.
func (h *Handler) copyBlobs(r *http.Request, t *taskraftv1.Task, queue string) *httprecord.Response {
	for _, ref := range append([]string{t.GetSpec().GetPayloadBlob()}, t.GetSpec().GetAttachments()...) {
		digest, _, ok := blobref.Parse(ref)
		if !ok {
			continue
		}
		answer := h.ask(r, http.MethodGet, fmt.Sprintf("/v1/tasks/%d/blobs/%s", t.GetId(), ref), nil)
		if answer.Status < 300 {
			// Its size was accepted before, whether it is sealed or not.
			query := url.Values{"queue": {queue}, "sha256": {digest}, "sealed": {"true"}}
			answer = h.askRaw(r, http.MethodPost, "/v1/blobs?"+query.Encode(), answer.Body.Bytes())
		}
		if answer.Status >= 300 {
			return answer
		}
	}
	return nil
}
