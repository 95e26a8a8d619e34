package dashboard

import (
	"bytes"
	"encoding/json"
	"net/http"
	"strings"

	"github.com/taskraft/taskraft/internal/calls/httprecord"
	"github.com/taskraft/taskraft/internal/codec/blobref"
)

// callAPIBody makes a request to the API, which finds the leader.
func (h *Handler) callAPIBody(from *http.Request, method, path string, body map[string]any) (int, []byte) {
	w := h.callAPI(from, method, path, body)
	return w.Status, w.Body.Bytes()
}

// callAPI is call with the headers of the answer.
func (h *Handler) callAPI(from *http.Request, method, path string, body map[string]any) *httprecord.Response {
	var data []byte
	if body != nil {
		data, _ = json.Marshal(body) // maps of texts and numbers encode
	}
	return h.callAPIRaw(from, method, path, data)
}

// callAPIRaw is ask with a body that is encoded already, or is a blob.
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

// apiErrorText reads a problem, or an outcome.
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
