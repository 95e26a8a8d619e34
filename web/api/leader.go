package api

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/http/httputil"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/web/problem"
)

// forwarder sends requests on to the leader.
type forwarder struct {
	transport        *http.Transport
	tlsOnlyTransport *http.Transport // for requests with a token, which no plain text may carry
	proxy            *httputil.ReverseProxy
	currentLeader    leaderFunc
	lastTerm         atomic.Uint64 // of the leader that the last request went to
}

// forwardState is one forwarded request: its target and its result.
type forwardState struct {
	req        *apiRequest
	leaderAddr string
	connected  atomic.Bool // there was a connection: the leader may have received the request
	err        error       // why there is no answer; nothing is written then
}

type forwardStateKey struct{}

func newForwarder(name string, negotiator *trust.Negotiator, currentLeader leaderFunc) *forwarder {
	dialer := &net.Dialer{Timeout: time.Second}
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		return negotiator.Dial(ctx, trust.HTTP, func(ctx context.Context) (net.Conn, error) { return dialer.DialContext(ctx, network, addr) })
	}
	f := &forwarder{transport: newTransport(dial), tlsOnlyTransport: newTransport(requireTLS(dial)), currentLeader: currentLeader}
	f.proxy = &httputil.ReverseProxy{
		Transport:     f,
		FlushInterval: -1, // streams are passed on at once
		ErrorLog:      nil,
		Rewrite: func(r *httputil.ProxyRequest) {
			fwd := r.In.Context().Value(forwardStateKey{}).(*forwardState)
			r.Out.URL.Scheme, r.Out.URL.Host, r.Out.Host = "http", fwd.leaderAddr, fwd.leaderAddr
			r.SetXForwarded()
			r.Out.Header.Set(forwardedHeader, name)
			setCallHeaders(r.Out.Header, fwd.req.headers.call)
			setCallerIdentity(r.Out.Header, auth.FromContext(r.In.Context()), negotiator)
			// Whether the page may call was decided here, for the name that it used.
			for _, h := range []string{"Origin", "Sec-Fetch-Site", "Sec-Fetch-Mode", "Sec-Fetch-Dest"} {
				r.Out.Header.Del(h)
			}
		},
		ModifyResponse: func(r *http.Response) error {
			return r.Request.Context().Value(forwardStateKey{}).(*forwardState).req.withholdReason(r.StatusCode, r.Header.Get(problem.ReasonHeader))
		},
		ErrorHandler: func(_ http.ResponseWriter, r *http.Request, err error) {
			r.Context().Value(forwardStateKey{}).(*forwardState).err = err
		},
	}
	return f
}

// setCallerIdentity shows the leader the token that was seen here, and not what is left of the caller's own
// headers: without a token the leader would take the request for this master's. A caller may have
// its header dropped on the way (Connection: Authorization), and forms of the dashboard send none.
// What a certificate or a browser's session has proved here is passed on as a pass.
func setCallerIdentity(h http.Header, c *auth.Caller, negotiator *trust.Negotiator) {
	for _, name := range []string{"Authorization", "Cookie", auth.PassHeader} {
		h.Del(name)
	}
	switch {
	case c == nil || c.IsAnonymous():
		h.Set(auth.AnonymousHeader, "1")
	case c.Token == nil:
	case c.Bearer() != "":
		h.Set("Authorization", "Bearer "+c.Bearer())
	default:
		pass, err := c.Pass(negotiator.Credentials)
		if err != nil {
			pass = "none" // which the leader refuses
		}
		h.Set(auth.PassHeader, pass)
	}
}

type dialFunc func(ctx context.Context, network, addr string) (net.Conn, error)

func newTransport(dial dialFunc) *http.Transport {
	return &http.Transport{DialContext: dial, MaxIdleConnsPerHost: 256, IdleConnTimeout: time.Minute, DisableCompression: true}
}

// requireTLS dials with TLS only: a leader that has no cluster key yet is spoken to in plain text.
func requireTLS(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		if c, ok := conn.(*trust.Conn); ok && c.TLS() == nil {
			conn.Close()
			return nil, errPlaintextLeader
		}
		return conn, nil
	}
}

var errPlaintextLeader = errors.New("the leader uses plaintext, and the request has a token")

// RoundTrip implements http.RoundTripper.
func (f *forwarder) RoundTrip(r *http.Request) (*http.Response, error) {
	if c := auth.FromContext(r.Context()); c != nil && c.Token != nil {
		return f.tlsOnlyTransport.RoundTrip(r)
	}
	return f.transport.RoundTrip(r)
}

func (f *forwarder) close() {
	f.transport.CloseIdleConnections()
	f.tlsOnlyTransport.CloseIdleConnections()
}

// forward forwards a request to the leader, and returns nil once it is answered. It returns an error
// when the leader has done nothing, or when what it may have done is safe to repeat; nothing is
// written then. A response that has begun is aborted when the leader is replaced.
func (f *forwarder) forward(w http.ResponseWriter, req *apiRequest, to leader.Leader) error {
	if f.lastTerm.Swap(to.Term) != to.Term {
		f.close() // idle connections to an earlier leader may be dead without a sign
	}
	fwd := &forwardState{req: req, leaderAddr: to.HTTP}
	leaderCtx, stop := cancelOnLeaderLoss(req.Context(), to, req.gracePeriod(), f.currentLeader)
	defer stop()
	ctx := context.WithValue(leaderCtx, forwardStateKey{}, fwd)
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { fwd.connected.Store(true) }})
	r := req.WithContext(ctx)
	if !req.streamed {
		r.Body = io.NopCloser(bytes.NewReader(req.body))
		r.ContentLength = int64(len(req.body))
	}
	before := w.Header().Clone()
	clear(w.Header()) // the answer has them all
	f.proxy.ServeHTTP(w, r)
	if fwd.err == nil || req.Context().Err() != nil { // answered, or the client is gone
		return nil
	}
	restoreHeader(w.Header(), before)
	switch {
	case errors.Is(fwd.err, errNotLeader), !fwd.connected.Load():
	case req.isRetryable() && !errors.Is(fwd.err, errRetryRejected):
		req.markMaybeApplied()
	default:
		problem.Write(w, outcomeUnknownProblem)
		return nil
	}
	return cmp.Or(context.Cause(leaderCtx), fwd.err)
}

var outcomeUnknownProblem = problem.Problem{
	Status: http.StatusGatewayTimeout, Reason: reason.OutcomeUnknown,
	Detail: "the leader failed while handling the request, which may have taken effect; an Idempotency-Key makes a retry safe",
}

func restoreHeader(h, before http.Header) {
	clear(h)
	maps.Copy(h, before)
}

// redirect sends the client to the leader.
func (h *Handler) redirect(w http.ResponseWriter, req *apiRequest, l leader.Leader) {
	u := *req.URL
	q := u.Query()
	q.Del(redirectParam)
	u.Scheme, u.Host, u.RawQuery = req.scheme(), l.HTTP, q.Encode()
	w.Header().Set("Location", u.String())
	problem.Write(w, problem.Problem{
		Status: http.StatusTemporaryRedirect, Reason: reason.NotLeader, Detail: l.Name + " leads",
	})
}

// serveStreamedBody passes a body that is read only once to the leader at its beginning.
func (h *Handler) serveStreamedBody(w http.ResponseWriter, req *apiRequest) {
	leader, _ := h.cfg.Leader()
	h.setLeaderHeader(w, req, leader)
	req.Body = http.MaxBytesReader(w, &deadlineReader{req.Body, http.NewResponseController(w)}, maxStreamBytes)
	var err error
	switch {
	case leader.Self || leader.HTTP == "" || req.forwarded:
		err = h.tryLocally(w, req)
	case req.redirect:
		h.redirect(w, req, leader)
	case h.forwarder.forward(w, req, leader) != nil:
		problem.Write(w, problem.Problem{
			Status: http.StatusServiceUnavailable, Reason: reason.NoLeader, RetryAfter: time.Second,
			Detail: leader.Name + " is not responding as leader: nothing was created; send it again",
		})
	}
	if err != nil {
		problem.Write(w, problem.FromError(err))
	}
}
