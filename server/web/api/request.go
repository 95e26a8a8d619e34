package api

import (
	"bytes"
	"context"
	"errors"
	"io"
	"mime"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/server/web/problem"
)

const (
	// bodyReadTimeout limits the time to read a buffered body, or each read of a streamed body.
	bodyReadTimeout = 15 * time.Second
	// maxBodyBytes is the size limit of a buffered body. A large Config.MaxPayload raises it.
	maxBodyBytes = 1 << 20
	// maxStreamBytes is the size limit of a streamed body.
	maxStreamBytes = 256 << 20

	mimeJSON       = "application/json"
	mimeNDJSON     = "application/x-ndjson"
	mimeSSE        = "text/event-stream"
	mimeProblem    = "application/problem+json"
	mimeMergePatch = "application/merge-patch+json" // the semantics of PATCH (RFC 7396)
)

// apiRequest is an HTTP request with its headers parsed and its body buffered, so that it can be
// tried more than once.
type apiRequest struct {
	*http.Request
	body         []byte
	streamed     bool // the body is not buffered, and can be read only once
	forwarded    bool // another master has forwarded the request
	redirect     bool // the client prefers a redirect to the leader over forwarding
	maybeApplied bool // a leader has received the request without responding, and may have applied it
	headers      requestHeaders

	deduplicated     bool      // the cluster recognizes a retry of this request
	callIDAssignedAt time.Time // when this master assigned the request's call id; zero if it did not
}

// readRequest parses a request's headers, and reads its body unless that is streamed. It returns a
// problem if the request is invalid.
func (h *Handler) readRequest(w http.ResponseWriter, r *http.Request) (*apiRequest, *problem.Problem) {
	req := &apiRequest{Request: r, forwarded: r.Header.Get(forwardedHeader) != ""}
	if p := req.parseHeaders(); p != nil {
		return nil, p
	}
	if r.ContentLength == 0 {
		return req, nil
	}
	if e := r.Header.Get("Content-Encoding"); e != "" && e != "identity" {
		w.Header().Set("Accept-Encoding", "identity")
		return nil, newProblem(http.StatusUnsupportedMediaType, reason.UnsupportedMedia, "Content-Encoding "+problem.Quote(e)+": send the body uncompressed")
	}
	media, _, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
	switch {
	case err == nil && media == mimeNDJSON && r.URL.Path == batchesPath, r.URL.Path == blobsPath:
		req.streamed = true
		return req, nil
	case err == nil && media == mimeMergePatch && r.Method == http.MethodPatch:
	case err != nil || media != mimeJSON:
		return nil, newProblem(http.StatusUnsupportedMediaType, reason.UnsupportedMedia,
			"Content-Type "+problem.Quote(r.Header.Get("Content-Type"))+": want "+mimeJSON+", as curl --json sends it")
	}
	return req, req.readBody(w, max(maxBodyBytes, int64(h.cfg.MaxPayload)*3/2))
}

func (req *apiRequest) readBody(w http.ResponseWriter, maxBytes int64) *problem.Problem {
	tooLarge := func() *problem.Problem {
		return newProblem(http.StatusRequestEntityTooLarge, reason.BodyTooLarge, "the body is larger than "+strconv.FormatInt(maxBytes, 10)+" bytes")
	}
	if req.ContentLength > maxBytes {
		return tooLarge()
	}
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Now().Add(bodyReadTimeout)) // a test's recorder does not support deadlines
	var buf bytes.Buffer
	if req.ContentLength > 0 {
		buf.Grow(int(req.ContentLength) + bytes.MinRead)
	}
	_, err := buf.ReadFrom(http.MaxBytesReader(w, req.Body, maxBytes))
	_, exceeded := errors.AsType[*http.MaxBytesError](err)
	switch {
	case exceeded:
		return tooLarge()
	case errors.Is(err, os.ErrDeadlineExceeded):
		w.Header().Set("Connection", "close")
		return newProblem(http.StatusRequestTimeout, reason.SlowRequest, "the body did not arrive within "+bodyReadTimeout.String())
	case err != nil:
		w.Header().Set("Connection", "close")
		return newProblem(http.StatusBadRequest, reason.MalformedRequest, "read the body: "+err.Error())
	}
	_ = control.SetReadDeadline(time.Time{})
	req.body = bytes.TrimPrefix(buf.Bytes(), []byte(byteOrderMark))
	return nil
}

func newProblem(status int, errReason, detail string) *problem.Problem {
	return &problem.Problem{Status: status, Reason: errReason, Detail: detail}
}

// cloneForGateway returns a copy of the request, with a fresh body, to pass to the gRPC gateway.
// Each retry needs its own copy.
func (req *apiRequest) cloneForGateway(ctx context.Context, t *localTry) *http.Request {
	r := req.Clone(ctx)
	if r.Method == http.MethodHead {
		// Serve HEAD as GET. net/http still knows that the request was HEAD, and omits the response
		// body.
		r.Method = http.MethodGet
	}
	r.Header.Del("Accept")
	if req.headers.accept != "" {
		r.Header.Set("Accept", req.headers.accept)
	}
	if req.streamed {
		r.Body = &requestBody{r.Body, t}
		return r
	}
	r.Body = &requestBody{bufferedBody{bytes.NewBuffer(req.body)}, t}
	u := r.URL
	if q := u.Query(); q.Has(redirectParam) {
		q.Del(redirectParam)
		u.RawQuery = q.Encode()
	}
	if req.headers.wait > 0 && r.Method == http.MethodGet {
		rewriteToWait(u, req.headers.wait)
	}
	r.Form, r.PostForm = nil, nil
	return r
}

const redirectParam = "redirect"

// rewriteToWait rewrites the URL that gets a task or a batch to the URL that waits for it to
// finish. It leaves other URLs unchanged.
func rewriteToWait(u *url.URL, wait time.Duration) {
	collection, id, ok := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(u.Path, "/v1"), "/"), "/")
	if !ok || (collection != "tasks" && collection != "batches") || strings.ContainsAny(id, ":/") {
		return
	}
	u.Path, u.RawPath = "/v1/"+collection+"/"+id+":wait", ""
	u.RawQuery = url.Values{"timeout": {wait.String()}}.Encode()
}

// deadlineReader is a streamed body that gives each read bodyReadTimeout to complete.
type deadlineReader struct {
	io.ReadCloser
	control *http.ResponseController
}

func (p *deadlineReader) Read(b []byte) (int, error) {
	_ = p.control.SetReadDeadline(time.Now().Add(bodyReadTimeout)) // a test's recorder does not support deadlines
	n, err := p.ReadCloser.Read(b)
	if err != nil {
		_ = p.control.SetReadDeadline(time.Time{})
	}
	return n, err
}
