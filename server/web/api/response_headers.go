package api

import (
	"context"
	"net/http"
	"strconv"
	"strings"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Response headers.
const (
	// These headers give the log position of the response. A client passes the index as min_index
	// to read at least that state from any master.
	clusterHeader = "Taskraft-Cluster"
	termHeader    = "Taskraft-Term"
	indexHeader   = "Taskraft-Index"
	ageHeader     = "Taskraft-Age" // seconds since the responding master last had contact with the leader
	// leaderHeader has the leader's URL.
	leaderHeader = "Taskraft-Leader"
	// warningHeader carries warnings about a request. Some report an ambiguous value in the request
	// body, and how it was interpreted. The others come from API calls whose HTTP body is only a
	// task: retrying a task, updating it, and submitting it with Prefer: wait.
	warningHeader = "Taskraft-Warning"
	// forwardedHeader is a request header that names the master that has forwarded the request.
	forwardedHeader = "Taskraft-Forwarded"
)

// SetLeaderHeader sets the header Taskraft-Leader in the response to r, if the leader's address is
// known.
func SetLeaderHeader(w http.ResponseWriter, r *http.Request, l leader.Leader) {
	if l.HTTP != "" {
		w.Header().Set(leaderHeader, scheme(r)+"://"+l.HTTP)
	}
}

// scheme returns the URL scheme with which the client has reached this master, and can therefore
// reach the others.
func scheme(r *http.Request) string {
	if r.TLS != nil {
		return "https"
	}
	return "http"
}

// taskWithWarnings is a response whose HTTP body is only its task, so its warnings go into a
// header.
type taskWithWarnings interface {
	GetTask() *taskraftv1.Task
	GetWarnings() []string
}

// addResponseWarnings adds warnings to the warningHeader of the request that ctx belongs to.
func addResponseWarnings(ctx context.Context, warnings []string) {
	if t, ok := ctx.Value(localTryKey{}).(*localTry); ok {
		t.addWarnings(warnings)
	}
}

// decorateResponse sets the status and the headers for a response message, before the gateway
// writes the message.
func decorateResponse(ctx context.Context, w http.ResponseWriter, m proto.Message) error {
	h := w.Header()
	if m == nil { // the gateway passes nil at the start of a stream
		h.Set("X-Accel-Buffering", "no") // otherwise nginx would buffer the stream's messages
	}
	if m, ok := m.(interface{ GetPosition() *taskraftv1.Position }); ok {
		setPositionHeaders(h, m.GetPosition())
	}
	if m, ok := m.(taskWithWarnings); ok {
		addResponseWarnings(ctx, m.GetWarnings())
	}
	if wait := headersFromContext(ctx).wait; wait > 0 {
		if pattern, _ := runtime.HTTPPathPattern(ctx); strings.HasSuffix(pattern, ":wait") {
			setPreferenceApplied(h, wait)
		}
	}
	switch m := m.(type) {
	case *taskraftv1.SubmitTaskResponse:
		writeCreated(ctx, w, m.GetExisting(), strconv.FormatUint(m.GetId(), 10))
	case *taskraftv1.SubmitBatchResponse:
		writeCreated(ctx, w, m.GetExisting(), strconv.FormatUint(m.GetId(), 10))
	case *taskraftv1.CreateScheduleResponse:
		writeCreated(ctx, w, m.GetExisting(), m.GetSchedule().GetName())
	case *taskraftv1.SubmitTasksResponse:
		w.WriteHeader(http.StatusCreated)
	case interface{ GetOutcome() taskraftv1.Outcome }:
		switch m.GetOutcome() {
		case taskraftv1.Outcome_ACCEPTED, taskraftv1.Outcome_DUPLICATE:
		default:
			w.WriteHeader(http.StatusConflict)
		}
	}
	return nil
}

// writeCreated sets Location to the resource with this id, and writes the status 201 unless the
// resource already existed.
func writeCreated(ctx context.Context, w http.ResponseWriter, existing bool, id string) {
	collection, _ := runtime.HTTPPathPattern(ctx)
	w.Header().Set("Location", collection+"/"+id)
	if !existing {
		w.WriteHeader(http.StatusCreated)
	}
}

func setPositionHeaders(h http.Header, p *taskraftv1.Position) {
	if p == nil {
		return
	}
	h.Set(clusterHeader, p.GetClusterId())
	h.Set(termHeader, strconv.FormatUint(p.GetTerm(), 10))
	h.Set(indexHeader, strconv.FormatUint(p.GetIndex(), 10))
	if p.GetAge() != nil {
		h.Set(ageHeader, strconv.FormatFloat(p.GetAge().AsDuration().Seconds(), 'f', 3, 64))
	}
}
