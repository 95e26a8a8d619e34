package dashboard

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/internal/calls/callpool"
	"github.com/taskraft/taskraft/internal/calls/httprecord"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/stateview"
)

// Every form has a request id, its *intent*, in a hidden field. The intent and the form's other fields
// determine the call ids of the form's API calls. The state machine applies a call id once, and answers a
// repeat with the first outcome (S3), so any master recognizes a form that was sent before.

// maxIntentAge is the age up to which an unknown intent proves that its form was never sent. The margin
// allows for the masters' clocks to differ.
const maxIntentAge = time.Duration(fsm.KeepClient) - 5*time.Minute

// newIntent returns a request id for a form: the Unix time, a dot and random text.
func newIntent() string { return fmt.Sprint(time.Now().Unix(), ".", rand.Text()) }

// Intent returns the request id with which the form is shown. It is new, unless the form was sent and
// may have taken effect.
func (f *form) Intent() string {
	if f.IsOutcomeUnknown {
		return f.Get("intent")
	}
	return newIntent()
}

// hasExpired reports whether the masters may have forgotten an earlier submission of the form.
func (f *form) hasExpired() bool {
	text, _, _ := strings.Cut(f.Get("intent"), ".")
	issued, _ := strconv.ParseInt(text, 10, 64) // a missing intent counts as issued in 1970
	return time.Since(time.Unix(issued, 0)) > maxIntentAge
}

// apiCall is a request to the HTTP API.
type apiCall struct {
	method, path string
	body         map[string]any // may be nil
}

// A precondition checks that the target of a form is still as the form's page has shown it. It returns
// the log index at which it has looked, and an error response if the form must not take effect.
type precondition func() (index uint64, rejection *httprecord.Response)

// perform makes the API calls of a posted form, and is the only way for a form to change anything. It
// returns a response for each call that it has made, or a single rejection if it has made none. check may
// be nil.
//
// A form that was sent before is not checked again, because it has changed its own target.
func (h *Handler) perform(r *http.Request, f *form, check precondition, calls ...apiCall) []*httprecord.Response {
	var index uint64
	var rejection *httprecord.Response
	if check != nil {
		index, rejection = check()
		if rejection != nil && rejection.Status == http.StatusConflict {
			f.staleAt = index
		}
	}
	fields := sha256.Sum256([]byte(r.URL.Path + "?" + f.posted))
	clientID := func(call int) []byte { return callpool.DeriveClientID(fmt.Appendf(nil, "%x %d", fields, call)) }
	f.isRepeat = h.hasCall(r.Context(), clientID(0), index)
	if rejection == nil && f.hasExpired() {
		rejection = errorResponse(http.StatusConflict, "This page is too old for the masters to tell whether you have sent it before, so nothing was done. Send it again if you have not.")
	}
	if rejection != nil && (!f.isRepeat || rejection.Status >= http.StatusInternalServerError) {
		f.IsOutcomeUnknown = rejection.Status >= http.StatusInternalServerError
		return []*httprecord.Response{rejection}
	}
	var responses []*httprecord.Response
	for i, c := range calls {
		resp := h.callAPIOnce(r, c, clientID(i))
		// The request of a repeat can differ from the first, if it depends on the target that the first has changed.
		if errorReason(resp) == reason.CallIDReused {
			f.isRepeat = true
			resp = &httprecord.Response{Status: http.StatusOK}
		}
		responses = append(responses, resp)
		if resp.Status >= http.StatusInternalServerError { // probably no leader, so the remaining calls would time out too
			f.IsOutcomeUnknown = true
			break
		}
	}
	return responses
}

// hasCall reports whether the masters have applied a call of the viewer with this client id, as of the log
// index or later.
func (h *Handler) hasCall(ctx context.Context, clientID []byte, index uint64) (found bool) {
	ctx, cancel := context.WithTimeout(ctx, awaitIndexTimeout)
	defer cancel()
	// After an error the form counts as new, and the state machine still applies it at most once.
	_, _ = viewerScope(ctx, rights.Watch).Read(ctx, h.cfg.Node, index, func(m stateview.View) {
		found = m.HasCall(&fsmpb.Call{Client: clientID, Seq: 1})
	})
	return found
}

// errorResponse returns an error in the form of the API's responses.
func errorResponse(status int, message string) *httprecord.Response {
	resp := &httprecord.Response{Status: status}
	_ = json.NewEncoder(&resp.Body).Encode(map[string]string{"detail": message}) // cannot fail for strings
	return resp
}

// errorReason returns the reason code of an error response, or "".
func errorReason(resp *httprecord.Response) string {
	var p struct{ Reason string }
	if resp.Status < http.StatusBadRequest || json.Unmarshal(resp.Body.Bytes(), &p) != nil {
		return ""
	}
	return p.Reason
}

// logIndex returns the log index that an API response reflects, or 0.
func logIndex(resp *httprecord.Response) uint64 {
	index, _ := strconv.ParseUint(resp.Header.Get("Taskraft-Index"), 10, 64) // some responses have none
	return index
}
