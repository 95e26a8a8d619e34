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
	"github.com/taskraft/taskraft/server/web/gateway"
	"github.com/taskraft/taskraft/server/web/problem"
)

// leaderWaitTimeout is how long a request waits on this master for a leader.
const leaderWaitTimeout = 5 * time.Second

// Conn calls the gRPC API in process. inproc.Conn implements it.
type Conn interface {
	grpc.ClientConnInterface
	Serve(ctx context.Context, method string, peer inproc.Peer) error
}

// Config configures a [Handler].
type Config struct {
	// Conn calls the API of this master.
	Conn Conn
	// Leader returns the current leader, and a channel that is closed at the next change.
	Leader func() (leader.Leader, <-chan struct{})
	// Name is this master's name.
	Name string
	// MaxPayload is the largest payload or result in bytes.
	MaxPayload int
	// Negotiator secures the connections to other masters. If it is nil, they use plaintext.
	Negotiator *trust.Negotiator
}

// Handler serves the JSON API. Close it after use.
type Handler struct {
	cfg            Config
	conn           grpc.ClientConnInterface
	mux            *runtime.ServeMux
	forwarder      *forwarder
	callIDs        callpool.Pool
	closeCtx       context.Context // cancelled by Close, which closes the WebSockets
	cancelCloseCtx context.CancelFunc
}

// setQueryParser installs the query parser once per process. The gateway stores that option in a
// global variable, which other handlers in this process read while they serve requests.
var setQueryParser = sync.OnceFunc(func() { runtime.NewServeMux(runtime.SetQueryParameterParser(strictQueryParser{})) })

// New returns the API handler of one master.
func New(cfg Config) *Handler {
	h := &Handler{cfg: cfg, conn: gatewayConn{cfg.Conn}, forwarder: newForwarder(cfg.Name, cfg.Negotiator, cfg.Leader)}
	h.closeCtx, h.cancelCloseCtx = context.WithCancel(context.Background())
	setQueryParser()
	h.mux = runtime.NewServeMux(
		runtime.WithMarshalerOption(runtime.MIMEWildcard, plainMarshaler),
		runtime.WithMarshalerOption(mimeNDJSON, ndjsonMarshaler),
		runtime.WithMarshalerOption(mimeSSE, sseMarshaler),
		runtime.WithErrorHandler(handleError),
		runtime.WithRoutingErrorHandler(h.handleRoutingError),
		runtime.WithForwardResponseOption(decorateResponse),
		runtime.WithIncomingHeaderMatcher(matchTraceHeader),
		runtime.WithOutgoingHeaderMatcher(matchNoHeader),
		runtime.WithMiddlewares(interceptRouteProbes, h.serveSockets, h.serveBlobs),
		runtime.WithDisablePathLengthFallback(),
		runtime.WithDisableHTTPMethodOverride(),
		runtime.WithUnescapingMode(runtime.UnescapingModeAllExceptReserved),
	)
	ctx := context.Background()
	for _, register := range []func(context.Context, *runtime.ServeMux, grpc.ClientConnInterface) error{
		bindService(gateway.RegisterQueueServiceHandlerClient, taskraftv1.NewQueueServiceClient),
		bindService(gateway.RegisterBatchServiceHandlerClient, taskraftv1.NewBatchServiceClient),
		bindService(gateway.RegisterDeadServiceHandlerClient, taskraftv1.NewDeadServiceClient),
		bindService(gateway.RegisterEventServiceHandlerClient, taskraftv1.NewEventServiceClient),
		bindService(gateway.RegisterScheduleServiceHandlerClient, taskraftv1.NewScheduleServiceClient),
		bindService(gateway.RegisterClusterServiceHandlerClient, taskraftv1.NewClusterServiceClient),
		bindService(gateway.RegisterTokenServiceHandlerClient, taskraftv1.NewTokenServiceClient),
		bindService(gateway.RegisterBlobServiceHandlerClient, taskraftv1.NewBlobServiceClient),
		// The gateway tries routes in the reverse order of registration, and these services are
		// called most often.
		bindService(gateway.RegisterWorkerServiceHandlerClient, taskraftv1.NewWorkerServiceClient),
		bindService(gateway.RegisterTaskServiceHandlerClient, taskraftv1.NewTaskServiceClient),
	} {
		if err := register(ctx, h.mux, h.conn); err != nil {
			panic(err) // the generated code always returns nil
		}
	}
	return h
}

// bindService combines a generated registration function with the constructor of its gRPC client.
func bindService[C any](
	register func(context.Context, *runtime.ServeMux, C) error, client func(grpc.ClientConnInterface) C,
) func(context.Context, *runtime.ServeMux, grpc.ClientConnInterface) error {
	return func(ctx context.Context, mux *runtime.ServeMux, conn grpc.ClientConnInterface) error {
		return register(ctx, mux, client(conn))
	}
}

func matchNoHeader(string) (string, bool) { return "", false }

// matchTraceHeader selects the HTTP headers that are passed on as gRPC metadata, which are only
// those of the trace context.
func matchTraceHeader(header string) (string, bool) {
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
	h.cancelCloseCtx()
	h.forwarder.close()
}

// ServeHTTP implements http.Handler.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodOptions {
		if allowed := h.allowedMethods(r); len(allowed) > 0 {
			problem.WriteAllowedMethods(w, r, allowed...)
			return
		}
	}
	switch r.URL.Path {
	case openAPI2Path:
		problem.ReadOnly(http.HandlerFunc(serveOpenAPI2)).ServeHTTP(w, r)
		return
	case openAPI3Path:
		problem.ReadOnly(http.HandlerFunc(serveOpenAPI3)).ServeHTTP(w, r)
		return
	}
	req, rejection := h.readRequest(w, r)
	if rejection != nil {
		problem.Write(w, *rejection)
		return
	}
	w.Header().Set("Cache-Control", "no-store")
	if req.headers.cursor.finished { // this status stops an EventSource from reconnecting
		w.WriteHeader(http.StatusNoContent)
		return
	}
	switch {
	case req.streamed:
		h.serveStreamedBody(w, req)
	case req.headers.isWebSocket:
		h.serveUpgrade(w, req)
	default:
		h.serveWithRetries(w, req)
	}
}

// serveWithRetries tries a request on this master, and forwards it if another master is the leader.
// It waits up to leaderWaitTimeout while there is no leader, and retries a request that a change of
// leader has interrupted.
func (h *Handler) serveWithRetries(w http.ResponseWriter, req *apiRequest) {
	deadline := time.NewTimer(leaderWaitTimeout)
	defer deadline.Stop()
	defer h.releaseCallID(req)
	extended := false
	for !req.isTooOldToRetry() {
		leader, changed := h.cfg.Leader()
		SetLeaderHeader(w, req.Request, leader)
		err := h.tryLocally(w, req)
		if err == nil {
			return
		}
		// Never forward a request twice. The master that has forwarded it gets the error, and looks
		// for the leader again.
		if req.forwarded {
			problem.Write(w, problem.FromError(err))
			return
		}
		var forwardErr error
		if leader.HTTP != "" && !leader.Self {
			// Do not redirect a request that may already have been applied, because the client
			// would resend it without marking it as a retry.
			if req.redirect && !req.maybeApplied {
				h.redirect(w, req, leader)
				return
			}
			forwardErr = h.forwarder.forward(w, req, leader)
			switch {
			case forwardErr == nil:
				return
			case errors.Is(forwardErr, errLeaderless):
				writeNoLeader(w, req, err)
				return
			}
		}
		if errors.Is(forwardErr, errLeaderReplaced) || (req.maybeApplied && !extended) {
			// Restart the timeout for finding a leader. The time that the request has spent at the
			// old leader must not count, and can be long if the request is a long poll.
			extended = true
			deadline.Reset(leaderWaitTimeout)
		}
		retryTimer := time.NewTimer(leaderRetryInterval)
		select {
		case <-changed:
		case <-retryTimer.C:
		case <-deadline.C:
			retryTimer.Stop()
			writeNoLeader(w, req, err)
			return
		case <-req.Context().Done():
			retryTimer.Stop()
			return
		}
		retryTimer.Stop()
	}
	problem.Write(w, outcomeUnknownProblem)
}

// writeNoLeader responds to a request for which no leader was found. NO_LEADER promises that
// nothing was changed, so a mutation that an earlier leader may have received gets OUTCOME_UNKNOWN
// instead.
func writeNoLeader(w http.ResponseWriter, req *apiRequest, noLeader error) {
	if req.maybeApplied && req.Method != http.MethodGet && req.Method != http.MethodHead {
		problem.Write(w, outcomeUnknownProblem)
		return
	}
	problem.Write(w, problem.FromError(noLeader))
}

// leaderRetryInterval is the delay before a request is tried again, if the leader has not changed.
const leaderRetryInterval = 25 * time.Millisecond

// tryLocally runs a request against this master's gRPC API. It returns nil if it has written a
// response, even an error response. It returns an error, and writes nothing, if another master or a
// later try may succeed.
func (h *Handler) tryLocally(w http.ResponseWriter, req *apiRequest) error {
	t := &localTry{handler: h, req: req, header: w.Header()}
	ctx := context.WithValue(req.Context(), localTryKey{}, t)
	ctx = peer.NewContext(ctx, &peer.Peer{Addr: clientAddr(req.RemoteAddr)})
	ctx = context.WithValue(ctx, headersKey{}, req.headers)
	if req.headers.accept == mimeSSE {
		sse := newSSEWriter(w, req.headers.cursor)
		defer sse.close()
		w, ctx = sse, context.WithValue(ctx, sseWriterKey{}, sse)
	}
	r := req.cloneForGateway(ctx, t)
	if req.headers.wait > 0 && r.Method == http.MethodPost {
		h.submitAndWait(w, r, req)
	} else {
		h.mux.ServeHTTP(w, r)
	}
	return t.retryErr
}

// handleError is the gateway's error handler. It writes err as a problem response. If the request
// should be retried instead, it writes nothing, and stores err for tryLocally to return.
func handleError(ctx context.Context, _ *runtime.ServeMux, _ runtime.Marshaler, w http.ResponseWriter, _ *http.Request, err error) {
	if _, isProbe := ctx.Value(routeProbeKey{}).(*routeProbe); isProbe {
		return
	}
	p := problem.FromError(err)
	if t, ok := ctx.Value(localTryKey{}).(*localTry); ok {
		switch withheld := t.req.withholdReason(p.Status, p.Reason); {
		case errors.Is(withheld, errRetryRejected):
			p = outcomeUnknownProblem
		case withheld != nil:
			t.retryErr = err
			if errors.Is(withheld, errInterrupted) {
				t.req.markMaybeApplied()
			}
			return
		case t.inputErr != nil && t.inputErr.Field != "":
			p.Fields = []problem.Field{{Field: t.inputErr.Field, Description: t.inputErr.Problem}}
		}
	}
	if p.Reason == reason.RequestIDConflict && headersFromContext(ctx).idempotencyKey != "" {
		p.Status = http.StatusUnprocessableEntity
	}
	p.Detail = cleanProtoError(p.Detail)
	w.Header().Del("Transfer-Encoding")
	problem.Write(w, p)
}

func (h *Handler) handleRoutingError(ctx context.Context, _ *runtime.ServeMux, _ runtime.Marshaler, w http.ResponseWriter, r *http.Request, status int) {
	if _, isProbe := ctx.Value(routeProbeKey{}).(*routeProbe); isProbe {
		return
	}
	if status == http.StatusMethodNotAllowed {
		problem.WriteAllowedMethods(w, r, h.allowedMethods(r)...)
		return
	}
	p := problem.Problem{Status: status, Reason: reason.NoRoute, Detail: "no such path: " + problem.Quote(r.URL.Path) + "; see /openapi.json"}
	if status == http.StatusBadRequest {
		p.Reason = reason.MalformedRequest
	}
	problem.Write(w, p)
}

// clientAddr is the address that the log records as the caller's.
type clientAddr string

func (clientAddr) Network() string  { return "tcp" }
func (a clientAddr) String() string { return string(a) }

var _ net.Addr = clientAddr("")
