package post

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"sync/atomic"
	"time"

	"golang.org/x/net/http/httpproxy"
)

// newTransport returns a transport that keeps as many connections to the application as there are
// concurrent tasks.
func newTransport() *http.Transport {
	return &http.Transport{
		Proxy:                  preventReplay(httpsOnlyProxy(httpproxy.FromEnvironment())),
		OnProxyConnectResponse: checkProxyResponse,
		DialContext:            (&net.Dialer{Timeout: 10 * time.Second}).DialContext,
		TLSHandshakeTimeout:    10 * time.Second,
		ForceAttemptHTTP2:      true,
		DisableCompression:     true, // so that a response is no larger than what was transferred
		MaxResponseHeaderBytes: 64 << 10,
		MaxIdleConnsPerHost:    4096, // the most slots that a worker can have
		// short, because a request fails if the server closes the idle connection just then, as
		// Gunicorn does after 2 s
		IdleConnTimeout: time.Second,
	}
}

// requestProgress records how far a request has got.
type requestProgress struct {
	connected, written atomic.Bool
	http2              atomic.Bool
}

type progressKey struct{}

// send makes one request, and reports whether it got a connection.
func (ep *endpoint) send(req *http.Request) (resp *http.Response, connected bool, err error) {
	var progress requestProgress
	ctx := httptrace.WithClientTrace(context.WithValue(req.Context(), progressKey{}, &progress), &httptrace.ClientTrace{
		GotConn: func(c httptrace.GotConnInfo) {
			tlsConn, ok := c.Conn.(*tls.Conn)
			progress.http2.Store(ok && tlsConn.ConnectionState().NegotiatedProtocol == "h2")
			progress.connected.Store(true)
		},
		WroteHeaders: func() { progress.written.Store(true) },
	})
	resp, err = ep.transport.RoundTrip(req.WithContext(ctx)) // not through an http.Client, which would follow redirects
	return resp, progress.connected.Load(), err
}

var errClosedWithoutResponse = errors.New("the connection closed before a response: EOF")

// preventReplay wraps a proxy function so that the transport cannot resend a request. If a reused
// HTTP/1 connection closes without a response, net/http resends a request that has an
// Idempotency-Key, on each idle connection in turn, although the application may have executed it.
// No option disables that, but the transport calls the proxy function before every try. HTTP/2
// retries are allowed, because there the server states which requests it has not processed.
func preventReplay(next func(*http.Request) (*url.URL, error)) func(*http.Request) (*url.URL, error) {
	return func(req *http.Request) (*url.URL, error) {
		if progress, _ := req.Context().Value(progressKey{}).(*requestProgress); progress != nil && progress.written.Load() && !progress.http2.Load() {
			return nil, errClosedWithoutResponse
		}
		return next(req)
	}
}

// httpsOnlyProxy returns a function that selects the proxy for a request. Only https requests use a
// proxy, because it can then neither read them nor respond in the application's place.
func httpsOnlyProxy(cfg *httpproxy.Config) func(*http.Request) (*url.URL, error) {
	proxyFunc := cfg.ProxyFunc()
	return func(req *http.Request) (*url.URL, error) {
		if req.URL.Scheme != "https" {
			return nil, nil
		}
		return proxyFunc(req.URL)
	}
}

// checkProxyResponse returns an error that names the proxy if it rejects a CONNECT request.
func checkProxyResponse(_ context.Context, proxy *url.URL, _ *http.Request, resp *http.Response) error {
	if resp.StatusCode == http.StatusOK {
		return nil
	}
	return fmt.Errorf("the proxy %s of HTTPS_PROXY answers %s", proxy.Host, statusText(resp))
}
