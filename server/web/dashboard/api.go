package dashboard

import (
	"bytes"
	"encoding/json"
	"net/http"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/internal/calls/callpool"
	"github.com/taskraft/taskraft/internal/calls/httprecord"
	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// callAPIBody is like callAPI, but returns only the status and the body.
func (h *Handler) callAPIBody(from *http.Request, method, path string, body map[string]any) (int, []byte) {
	w := h.callAPI(from, method, path, body)
	return w.Status, w.Body.Bytes()
}

// callAPI calls the master's HTTP API on behalf of the request from, with an optional JSON body.
// The API forwards the call to the leader.
func (h *Handler) callAPI(from *http.Request, method, path string, body map[string]any) *httprecord.Response {
	return h.callAPIOnce(from, apiCall{method, path, body}, nil)
}

// callAPIOnce is like callAPI. If clientID is not nil, the masters apply only the first call with it.
func (h *Handler) callAPIOnce(from *http.Request, c apiCall, clientID []byte) *httprecord.Response {
	var data []byte
	if c.body != nil {
		data, _ = json.Marshal(c.body) // cannot fail for maps of strings and numbers
	}
	return h.sendToAPI(from, c.method, c.path, data, clientID)
}

// callAPIRaw is like callAPI, for a body that is already encoded or is a blob.
func (h *Handler) callAPIRaw(from *http.Request, method, path string, data []byte) *httprecord.Response {
	return h.sendToAPI(from, method, path, data, nil)
}

func (h *Handler) sendToAPI(from *http.Request, method, path string, data, clientID []byte) *httprecord.Response {
	r, err := http.NewRequestWithContext(from.Context(), method, path, bytes.NewReader(data))
	if err != nil {
		return &httprecord.Response{Status: http.StatusBadRequest}
	}
	r.Host, r.RemoteAddr = from.Host, from.RemoteAddr
	r.Header.Set(blobref.Header, "1")
	if data != nil {
		r.Header.Set("Content-Type", "application/json")
	}
	if clientID != nil {
		r.Header.Set("Taskraft-Call", callpool.FormatHeader(&taskraftv1.Call{ClientId: clientID, Seq: 1, AckedBelow: 1}))
	}
	return httprecord.Call(h.cfg.API, r)
}

// decodeResponse reports whether an API call has succeeded, and decodes its response into m.
func decodeResponse(resp *httprecord.Response, m proto.Message) bool {
	return resp.Status < http.StatusMultipleChoices && protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(resp.Body.Bytes(), m) == nil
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
