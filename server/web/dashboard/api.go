package dashboard

import (
	"bytes"
	"encoding/json"
	"net/http"
	"strings"

	"github.com/taskraft/taskraft/internal/calls/httprecord"
	"github.com/taskraft/taskraft/internal/codec/blobref"
)

// callAPIBody is like callAPI, but returns only the status and the body.
func (h *Handler) callAPIBody(from *http.Request, method, path string, body map[string]any) (int, []byte) {
	w := h.callAPI(from, method, path, body)
	return w.Status, w.Body.Bytes()
}

// callAPI calls the master's HTTP API on behalf of the request from, with an optional JSON body.
// The API forwards the call to the leader.
func (h *Handler) callAPI(from *http.Request, method, path string, body map[string]any) *httprecord.Response {
	var data []byte
	if body != nil {
		data, _ = json.Marshal(body) // cannot fail for maps of strings and numbers
	}
	return h.callAPIRaw(from, method, path, data)
}

// callAPIRaw is like callAPI, for a body that is already encoded or is a blob.
func (h *Handler) callAPIRaw(from *http.Request, method, path string, data []byte) *httprecord.Response {
	r, err := http.NewRequestWithContext(from.Context(), method, path, bytes.NewReader(data))
	if err != nil {
		return &httprecord.Response{Status: http.StatusBadRequest}
	}
	r.Host, r.RemoteAddr = from.Host, from.RemoteAddr
	r.Header.Set(blobref.Header, "1")
	if data != nil {
		r.Header.Set("Content-Type", "application/json")
	}
	return httprecord.Call(h.cfg.API, r)
}

// apiErrorText returns the message for a failed API call: the detail of its error, its outcome, or
// else the text of its status.
func apiErrorText(status int, body []byte) string {
	var p struct{ Detail, Outcome string }
	if json.Unmarshal(body, &p) == nil {
		switch {
		case p.Detail != "":
			return revealInvisible(p.Detail)
		case p.Outcome != "":
			return strings.ToLower(strings.ReplaceAll(p.Outcome, "_", " "))
		}
	}
	return http.StatusText(status)
}
