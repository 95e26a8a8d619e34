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
	"github.com/taskraft/taskraft/server/web/problem"
)

// forwarder forwards requests to the leader.
type forwarder struct {
	transport        *http.Transport
	tlsOnlyTransport *http.Transport // for requests with a token, which must never be sent in plaintext
	proxy            *httputil.ReverseProxy
	currentLeader    leaderFunc
	lastTerm         atomic.Uint64 // the term of the leader that the last request was forwarded to
}

// forwardState holds the target and the result of one forwarded request.
type forwardState struct {
	req        *apiRequest
	leaderAddr string
	connected  atomic.Bool // a connection was obtained, so the leader may have received the request
	// err is set if forwarding has produced no response for the client. Nothing has then been
	// written.
	err error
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
		FlushInterval: -1, // flush streams immediately
		ErrorLog:      nil,
		Rewrite: func(r *httputil.ProxyRequest) {
			fwd := r.In.Context().Value(forwardStateKey{}).(*forwardState)
			r.Out.URL.Scheme = "http"
			r.Out.URL.Host = fwd.leaderAddr
			r.Out.Host = fwd.leaderAddr
			r.SetXForwarded()
			r.Out.Header.Set(forwardedHeader, name)
			setCallHeaders(r.Out.Header, fwd.req.headers.call)
			setCallerIdentity(r.Out.Header, auth.FromContext(r.In.Context()), negotiator)
			// This master has already checked the origin, against the host name that the browser
			// used.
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

// setCallerIdentity replaces the credentials in a forwarded request with the identity that this
// master has authenticated. If the request named no identity, the leader would treat it as this
// master's own.
//
// Passing on the original headers is not enough. A client can make the reverse proxy strip them by
// sending "Connection: Authorization", and the dashboard's forms send none.
//
// If the client has authenticated with a certificate or a browser session instead of a bearer
// token, its identity is forwarded in auth.PassHeader.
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
			// Send an invalid value, so that the leader rejects the request instead of treating it
			// as this master's own.
			pass = "none"
		}
		h.Set(auth.PassHeader, pass)
	}
}

type dialFunc func(ctx context.Context, network, addr string) (net.Conn, error)

func newTransport(dial dialFunc) *http.Transport {
	return &http.Transport{DialContext: dial, MaxIdleConnsPerHost: 256, IdleConnTimeout: time.Minute, DisableCompression: true}
}

// requireTLS wraps dial so that it fails if the connection is in plaintext, as it is to a leader
// that has no cluster key yet.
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

// forward sends a request to the leader, and returns nil once a response has been written or the
// client has disconnected. It returns an error, and writes nothing, if the leader has done nothing
// or the request is safe to retry. A response that has started is aborted when the leader is
// replaced.
func (f *forwarder) forward(w http.ResponseWriter, req *apiRequest, to leader.Leader) error {
	if f.lastTerm.Swap(to.Term) != to.Term {
		f.close() // idle connections to an earlier leader may have died silently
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
	// Drop the headers that this master has set, because the proxy copies a complete set from the
	// leader's response.
	clear(w.Header())
	f.proxy.ServeHTTP(w, r)
	if fwd.err == nil || req.Context().Err() != nil { // a response was written, or the client has disconnected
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

// redirect responds with a 307 redirect to the leader.
func (h *Handler) redirect(w http.ResponseWriter, req *apiRequest, l leader.Leader) {
	u := *req.URL
	q := u.Query()
	q.Del(redirectParam)
	u.Scheme = scheme(req.Request)
	u.Host = l.HTTP
	u.RawQuery = q.Encode()
	w.Header().Set("Location", u.String())
	problem.Write(w, problem.Problem{
		Status: http.StatusTemporaryRedirect, Reason: reason.NotLeader, Detail: l.Name + " is the leader",
	})
}

// serveStreamedBody serves a request whose body can be read only once. It decides up front whether
// to serve the request locally, redirect it or forward it, and does not retry.
func (h *Handler) serveStreamedBody(w http.ResponseWriter, req *apiRequest) {
	leader, _ := h.cfg.Leader()
	SetLeaderHeader(w, req.Request, leader)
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
