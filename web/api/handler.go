package api

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/internal/calls/callpool"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/inproc"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/web/gateway"
	"github.com/taskraft/taskraft/web/problem"
)

// leaderTimeout is how long a request may wait here for a leader.
const leaderTimeout = 5 * time.Second

// Conn calls the gRPC API without a network, as inproc.Conn does.
type Conn interface {
	grpc.ClientConnInterface
	Serve(ctx context.Context, method string, peer inproc.Peer) error
}

// Config is what the API needs.
type Config struct {
	// Conn calls the API of this master.
	Conn Conn
	// Leader returns the present leader and a channel closed at the next change.
	Leader func() (leader.Leader, <-chan struct{})
	// FeatureLevel returns the feature level of this master's table.
	FeatureLevel func() uint32
	// Name of this master.
	Name string
	// MaxPayload is the largest payload or result in bytes.
	MaxPayload int
	// Negotiator says how other masters are called; nil: in plain text.
	Negotiator *trust.Negotiator
}

// Handler is the API. Close it after use.
type Handler struct {
	cfg     Config
	conn    grpc.ClientConnInterface
	mux     *runtime.ServeMux
	forward *forwarder
	numbers callpool.Pool
	closed  context.Context // ends the WebSockets
	close   context.CancelFunc
}

// setQueryParser applies an option that the gateway keeps in a global variable, which the other handlers
// of this process read while they serve.
var setQueryParser = sync.OnceFunc(func() { runtime.NewServeMux(runtime.SetQueryParameterParser(query{})) })

// New returns the API of one master.
func New(cfg Config) *Handler {
	h := &Handler{cfg: cfg, conn: calls{cfg.Conn}, forward: newForwarder(cfg.Name, cfg.Negotiator, cfg.Leader)}
	h.closed, h.close = context.WithCancel(context.Background())
	setQueryParser()
	h.mux = runtime.NewServeMux(
		runtime.WithMarshalerOption(runtime.MIMEWildcard, plain),
		runtime.WithMarshalerOption(mimeLines, lines),
		runtime.WithMarshalerOption(mimeEvents, events),
		runtime.WithErrorHandler(refuse),
		runtime.WithRoutingErrorHandler(h.noRoute),
		runtime.WithForwardResponseOption(answer),
		runtime.WithIncomingHeaderMatcher(traced),
		runtime.WithOutgoingHeaderMatcher(none),
		runtime.WithMiddlewares(answerQuestions, h.serveSockets, h.serveBlobs),
		runtime.WithDisablePathLengthFallback(),
		runtime.WithDisableHTTPMethodOverride(),
		runtime.WithUnescapingMode(runtime.UnescapingModeAllExceptReserved),
	)
	ctx := context.Background()
	for _, register := range []func(context.Context, *runtime.ServeMux, grpc.ClientConnInterface) error{
		service(gateway.RegisterQueueServiceHandlerClient, taskraftv1.NewQueueServiceClient),
		service(gateway.RegisterBatchServiceHandlerClient, taskraftv1.NewBatchServiceClient),
		service(gateway.RegisterDeadServiceHandlerClient, taskraftv1.NewDeadServiceClient),
		service(gateway.RegisterEventServiceHandlerClient, taskraftv1.NewEventServiceClient),
		service(gateway.RegisterScheduleServiceHandlerClient, taskraftv1.NewScheduleServiceClient),
		service(gateway.RegisterClusterServiceHandlerClient, taskraftv1.NewClusterServiceClient),
		service(gateway.RegisterTokenServiceHandlerClient, taskraftv1.NewTokenServiceClient),
		service(gateway.RegisterBlobServiceHandlerClient, taskraftv1.NewBlobServiceClient),
		// The gateway tries the routes in reverse order, and these are called most.
		service(gateway.RegisterWorkerServiceHandlerClient, taskraftv1.NewWorkerServiceClient),
		service(gateway.RegisterTaskServiceHandlerClient, taskraftv1.NewTaskServiceClient),
	} {
		if err := register(ctx, h.mux, h.conn); err != nil {
			panic(err) // the generated code returns nil
		}
	}
	return h
}

// service joins a generated registration and its client.
func service[C any](
	register func(context.Context, *runtime.ServeMux, C) error, client func(grpc.ClientConnInterface) C,
) func(context.Context, *runtime.ServeMux, grpc.ClientConnInterface) error {
	return func(ctx context.Context, mux *runtime.ServeMux, conn grpc.ClientConnInterface) error {
		return register(ctx, mux, client(conn))
	}
}

func none(string) (string, bool) { return "", false }

// traced passes the trace context of a request on to its call; other headers stay here.
func traced(header string) (string, bool) {
	switch header {
	case "Traceparent":
		return "traceparent", true
	case "Tracestate":
		return "tracestate", true
	}
	return "", false
}

// Close closes the WebSockets, and the connections to other masters.
func (h *Handler) Close() {
	h.close()
	h.forward.close()
}

// ServeHTTP implements http.Handler.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodOptions {
		if has := h.methods(r); len(has) > 0 {
			problem.WriteAllowedMethods(w, r, has...)
			return
		}
	}
	switch r.URL.Path {
	case documentPath:
		problem.ReadOnly(http.HandlerFunc(serveDocument)).ServeHTTP(w, r)
		return
	case document3Path:
		problem.ReadOnly(http.HandlerFunc(serveDocument3)).ServeHTTP(w, r)
		return
	}
	req, refused := h.read(w, r)
	if refused != nil {
		problem.Write(w, *refused)
		return
	}
	w.Header().Set("Cache-Control", "no-store")
	if req.headers.at.end { // an EventSource stops asking at this status
		w.WriteHeader(http.StatusNoContent)
		return
	}
	switch {
	case req.streamed:
		h.stream(w, req)
	case req.headers.socket:
		h.upgrade(w, req)
	default:
		h.serve(w, req)
	}
}

// serve tries a request here and, as long as another master leads or none does, there. It repeats
// a request that a change of leader has interrupted.
func (h *Handler) serve(w http.ResponseWriter, req *request) {
	over := time.NewTimer(leaderTimeout)
	defer over.Stop()
	defer h.release(req)
	extended := false
	for !req.tooOld() {
		leader, changed := h.cfg.Leader()
		h.tell(w, req, leader)
		err := h.try(w, req)
		if err == nil {
			return
		}
		if req.forwarded { // the master that sent it here finds the leader again
			problem.Write(w, problem.FromError(err))
			return
		}
		var lost error
		if leader.HTTP != "" && !leader.Self {
			if req.redirect && !req.sent { // else the client would not know that it repeats
				h.redirect(w, req, leader)
				return
			}
			switch lost = h.forward.send(w, req, leader); {
			case lost == nil:
				return
			case errors.Is(lost, errLeaderless):
				giveUp(w, req, err)
				return
			}
		}
		if errors.Is(lost, errReplaced) || req.sent && !extended {
			// The time at the old leader, which is long for a poll, was not spent on finding one.
			extended = true
			over.Reset(leaderTimeout)
		}
		again := time.NewTimer(lookAgain)
		select {
		case <-changed:
		case <-again.C:
		case <-over.C:
			again.Stop()
			giveUp(w, req, err)
			return
		case <-req.Context().Done():
			again.Stop()
			return
		}
		again.Stop()
	}
	problem.Write(w, outcomeUnknown)
}

// giveUp answers a request for which no leader was found. NO_LEADER promises that nothing was
// done, so a change that an earlier leader may have received gets OUTCOME_UNKNOWN instead.
func giveUp(w http.ResponseWriter, req *request, noLeader error) {
	if req.sent && req.Method != http.MethodGet && req.Method != http.MethodHead {
		problem.Write(w, outcomeUnknown)
		return
	}
	problem.Write(w, problem.FromError(noLeader))
}

// lookAgain is the pause before a leader that did not answer is asked again.
const lookAgain = 25 * time.Millisecond

// try runs a request here. An error is one that another master, or the same a
// little later, may not answer with; nothing is written then.
func (h *Handler) try(w http.ResponseWriter, req *request) error {
	t := &trial{handler: h, req: req, header: w.Header()}
	ctx := context.WithValue(req.Context(), trialKey{}, t)
	ctx = peer.NewContext(ctx, &peer.Peer{Addr: clientAddr(req.RemoteAddr)})
	ctx = context.WithValue(ctx, headersKey{}, req.headers)
	if req.headers.accept == mimeEvents {
		source := newEventSource(w, req.headers.at)
		defer source.close()
		w, ctx = source, context.WithValue(ctx, eventSourceKey{}, source)
	}
	r := req.attempt(ctx, t)
	if req.headers.wait > 0 && r.Method == http.MethodPost {
		h.submitAndWait(w, r, req)
	} else {
		h.mux.ServeHTTP(w, r)
	}
	return t.err
}

// refuse answers with an error, unless the request is to be tried elsewhere.
func refuse(ctx context.Context, _ *runtime.ServeMux, _ runtime.Marshaler, w http.ResponseWriter, _ *http.Request, err error) {
	if _, asked := ctx.Value(questionKey{}).(*question); asked {
		return
	}
	p := problem.FromError(err)
	if t, tried := ctx.Value(trialKey{}).(*trial); tried {
		switch why := t.req.withhold(p.Status, p.Reason); {
		case errors.Is(why, errInconclusive):
			p = outcomeUnknown
		case why != nil:
			if t.err = err; errors.Is(why, errInterrupted) {
				t.req.sentBefore()
			}
			return
		case t.refused != nil && t.refused.Field != "":
			p.Fields = []problem.Field{{Field: t.refused.Field, Description: t.refused.Problem}}
		}
	}
	if p.Reason == reason.RequestIDConflict && headersOf(ctx).key != "" {
		p.Status = http.StatusUnprocessableEntity
	}
	p.Detail = readable(p.Detail)
	w.Header().Del("Transfer-Encoding")
	problem.Write(w, p)
}

func (h *Handler) noRoute(ctx context.Context, _ *runtime.ServeMux, _ runtime.Marshaler, w http.ResponseWriter, r *http.Request, status int) {
	if _, asked := ctx.Value(questionKey{}).(*question); asked {
		return
	}
	if status == http.StatusMethodNotAllowed {
		problem.WriteAllowedMethods(w, r, h.methods(r)...)
		return
	}
	p := problem.Problem{Status: status, Reason: reason.NoRoute, Detail: "no such path: " + problem.Quote(r.URL.Path) + "; see /openapi.json"}
	if status == http.StatusBadRequest {
		p.Reason = reason.MalformedRequest
	}
	problem.Write(w, p)
}

// clientAddr is the address that the log keeps as the caller's.
type clientAddr string

func (clientAddr) Network() string  { return "tcp" }
func (a clientAddr) String() string { return string(a) }

var _ net.Addr = clientAddr("")
