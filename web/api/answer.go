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

// The headers of an answer.
const (
	// The answer's position in the log: give index as min_index to read on any
	// master at least this state.
	clusterHeader = "Taskraft-Cluster"
	termHeader    = "Taskraft-Term"
	indexHeader   = "Taskraft-Index"
	ageHeader     = "Taskraft-Age" // seconds since the answering master had contact to the leader
	// leaderHeader has the leader's address.
	leaderHeader = "Taskraft-Leader"
	// warningHeader says which values of the body can be read in two ways, and how they were. It also has the
	// warnings of a retry or an update.
	warningHeader = "Taskraft-Warning"
	// forwardedHeader names the master that sent a request on.
	forwardedHeader = "Taskraft-Forwarded"
)

// setLeaderHeader sets the headers about the leader.
func (h *Handler) setLeaderHeader(w http.ResponseWriter, req *apiRequest, l leader.Leader) {
	if l.HTTP != "" {
		w.Header().Set(leaderHeader, req.scheme()+"://"+l.HTTP)
	}
}

// scheme is that of the address by which the caller reached this master, and reaches others.
func (req *apiRequest) scheme() string {
	if req.TLS != nil {
		return "https"
	}
	return "http"
}

// taskWithWarnings is a response whose HTTP body is only its task, so its warnings go into a header.
type taskWithWarnings interface {
	GetTask() *taskraftv1.Task
	GetWarnings() []string
}

// decorateResponse adds status and headers to what the gateway writes.
func decorateResponse(ctx context.Context, w http.ResponseWriter, m proto.Message) error {
	h := w.Header()
	if m == nil { // a stream begins
		h.Set("X-Accel-Buffering", "no") // nginx would hold its messages back
	}
	if m, ok := m.(interface{ GetPosition() *taskraftv1.Position }); ok {
		setPositionHeaders(h, m.GetPosition())
	}
	if m, ok := m.(taskWithWarnings); ok {
		if t, ok := ctx.Value(localTryKey{}).(*localTry); ok {
			t.addWarnings(m.GetWarnings())
		}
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

// writeCreated sets the location of the new resource, or of the one that was there.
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
